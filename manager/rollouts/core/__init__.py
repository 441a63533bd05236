"""Rollout logic, free of I/O.

policy.py reads the labels, and machine.py is the state machine. changes.py starts and ends a
rollout in the same log entry as the service's change. admission.py rejects a rollout that would cut
off the old tasks. traffic.py computes the targets' weights and the gateways' rules.
"""
