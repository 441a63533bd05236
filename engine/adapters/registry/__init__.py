"""The HTTP client for image registries."""
