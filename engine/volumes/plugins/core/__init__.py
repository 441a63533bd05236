"""The messages and rules of volume plugins, without I/O."""
