"""Rootless mode: start the daemon in namespaces that an unprivileged user owns."""
