"""Allow-lists for the fields of container and exec requests."""
