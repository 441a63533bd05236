"""The decisions of the volume inventory, without I/O."""
