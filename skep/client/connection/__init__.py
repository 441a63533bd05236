"""Connections to a daemon or manager: endpoint resolution, transports, and API calls."""
