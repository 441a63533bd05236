"""The `skep dashboard` server: serves the UI on loopback and proxies its API calls."""
