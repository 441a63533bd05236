"""The solver: runs the steps of a plan, reusing cached results where possible."""
