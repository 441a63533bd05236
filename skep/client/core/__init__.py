"""Pure logic for the CLI commands. No I/O."""
