"""Rollouts: run a new revision of a service beside the old one, with a share of the traffic.

policy.py parses the labels, and machine.py is the state machine. changes.py starts and ends a
rollout in the same log entry as the service's change. admission.py rejects a rollout that would cut
off the old tasks, and traffic.py computes the targets' weights.

A rollout has two sides: the stable (old) tasks and the canary (new) tasks. `ServiceDraft.sides`
separates them. During a rollout, `orchestrator/roll_out.py` replaces the updater; for a global
service, `orchestrator/roll_out_global.py` does, on the nodes that nodes.py selects.

Three loops on the leader drive a rollout: one advances the steps, one runs the analysis, and one
judges the new tasks by the connections that nodes counted.
"""
