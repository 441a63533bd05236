"""The manager's HTTP routes: each parses a request, calls one operation and renders the result."""
