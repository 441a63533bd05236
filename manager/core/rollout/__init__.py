"""Rollouts: run a new revision of a service beside the old one, with a share of the traffic.

policy.py reads the labels, machine.py is the state machine, changes.py starts and ends a rollout in
one entry with the service's change, admission.py refuses one that would cut off the old tasks, and
traffic.py weighs the targets. During a rollout,
`orchestrator/roll_out.py` replaces the updater, and `Draft.sides` separates old tasks from new
ones; for a global service, `orchestrator/roll_out_global.py` does, on the nodes of nodes.py.
The leader's loops advance it: `roll_out` takes the steps, `analyse` runs the checks, and
`judge_connections` judges the new tasks by the connections that nodes counted.
"""
