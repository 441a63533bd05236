"""Progress events of a build, and their delivery to clients."""
