"""Connections to a daemon or manager: the choice of the endpoint, transports, and API calls."""
