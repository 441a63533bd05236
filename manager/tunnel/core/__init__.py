"""Pure tunnel logic: resolving a reference to a task, and the orders that nodes receive."""
