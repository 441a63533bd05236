"""Plan and judge trial restores, without I/O."""
