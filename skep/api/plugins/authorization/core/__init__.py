"""The messages for authorization plugins, built without I/O."""
