"""The types of the Docker Engine API, and the HTTP server for it."""
