"""Build a container's OCI runtime spec, including its mounts, limits and security settings."""
