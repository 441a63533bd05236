"""The client for image registries, which engines and managers share."""
