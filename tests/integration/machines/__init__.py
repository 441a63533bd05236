"""Commands that set up, upgrade and remove machines, on booted systems over ssh."""
