"""The classic builder: `POST /build`, for clients without BuildKit."""
