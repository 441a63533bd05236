"""Manifests, endpoints, authentication and errors of registries, without I/O."""
