"""Access control in the daemon: its copy of the policy, and the owners of its objects."""
