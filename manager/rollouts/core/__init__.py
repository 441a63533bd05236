"""Rollout logic, free of I/O.

policy.py reads the labels, and machine.py is the state machine. changes.py starts and ends a
rollout in the same Raft entry as the service update. admission.py rejects a rollout that would make
the old tasks unreachable. traffic.py computes load-balancing weights and gateway routing rules.
evidence.py and outages.py collect the evidence about a stack's service for ../../releases/.
"""
