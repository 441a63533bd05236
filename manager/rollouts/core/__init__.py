"""Canary and blue-green rollouts: run a new revision next to the old one, and shift traffic to it.

policy.py parses the labels, and machine.py is the state machine. changes.py starts and ends a
rollout in the same log entry as the service's change. admission.py rejects a rollout that would cut
off the old tasks, and traffic.py computes the targets' weights.

A rollout has two *sides*: the stable (old) tasks and the canary (new) tasks. Its *share* is the
canary weight in percent. During a rollout, `orchestrator/roll_out.py` takes the place of the
updater. A global service uses `orchestrator/roll_out_global.py`, on the nodes from nodes.py.

Three loops on the leader drive a rollout: one advances the steps, one runs the analysis, and one
evaluates the failed connections to the canary tasks, as counted by the nodes.
"""
