//! TLS for clients and nodes, with certificates that are reloaded when their files change.
