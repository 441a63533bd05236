"""Interfaces of the OCI runtime, the host, and the files inside a container."""
