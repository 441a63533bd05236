"""Outbound HTTP for every client: proxies, CAs, time-outs, and detection of proxies' responses."""
