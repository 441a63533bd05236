"""Logic of the dispatcher: agent sessions, assignments, status reports and overlay updates."""
