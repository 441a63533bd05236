"""Public projects that are built from their own Dockerfiles and sources."""
