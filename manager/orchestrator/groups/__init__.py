"""Planned stops in replication groups: standbys first, then a switchover, and never two members.

core/group.py        a group's members and their readiness, and the upkeep of its stored record
core/rule.py         decides whether a member may stop now
core/switchovers.py  the states of a switchover; `manager/switchovers/` runs its command
core/updates.py      chooses the next member of an update or a rollback
core/stops.py        applies the rule to replacements, drains, constraints and moves
core/scaling.py      adds and removes members, also when the service stops being a group

Invariants:
- Only `stops.py`, `scaling.py` and volume operations stop a healthy member on a node that is up.
- A plan is committed only if the group's tasks and record are still as it has read them.
- A member restarts with its own spec. Only an update gives it a newer one.
- No task without the role probe starts while a removed slot may have newer data.
"""
