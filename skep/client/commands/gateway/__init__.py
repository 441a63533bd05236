"""Commands that show the gateway's routes and requests."""
