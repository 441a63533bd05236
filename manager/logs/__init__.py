"""The logs of services and tasks, read from their nodes."""
