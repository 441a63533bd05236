"""Pure decisions about leases: the requests that a task needs, and the state machine of a lease."""
