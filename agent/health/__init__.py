"""Node health: detect local faults, and report them to the leader.

To report a new kind of fault, pass a function to `HealthMonitor.add_problem_source` or `add_check`
in a `feature.py`. Its problems then appear in `skep status` and in the node's `skep doctor`. Add
each new reason to the list in docs/reference/monitoring.md.
"""
