"""The `skep` command: its entry point, and the commands that use the API from any machine."""
