"""The decisions of a member, without I/O."""
