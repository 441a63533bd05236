"""Pure decisions about a task's ports."""
