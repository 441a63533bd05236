"""Run the tasks that the managers assign to this node, and report their status and logs."""
