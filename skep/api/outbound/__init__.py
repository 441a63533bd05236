"""Shared outbound HTTP support: proxies, CAs, timeouts, and detecting proxy-generated responses."""
