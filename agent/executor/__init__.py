"""The interfaces through which tasks run and are stored, and the conversion of a task."""
