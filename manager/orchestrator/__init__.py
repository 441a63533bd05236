"""The orchestrator: creates, replaces and removes the tasks of services."""
