"""Read-only operations on tasks; only the leader's loops create and update tasks."""
