"""Pure lease logic: the requests that a task needs, and the state machine of a lease."""
