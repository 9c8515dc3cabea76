"""Tests each recipe with its real library, a mock on loopback and a real node."""
