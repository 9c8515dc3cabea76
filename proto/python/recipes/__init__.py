"""Examples to copy: `send`, the look-up and the webhook for four providers. See README.md."""
