"""The server of `skep dashboard`: it serves a browser on loopback, and calls the API for it."""
