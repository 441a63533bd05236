"""The orchestrator: creates, replaces and removes the tasks of services.

loop.py                 reconciles each changed service by applying a plan computed in core/
service_views.py        builds the input of a plan; task_triggers.py selects the relevant events
cron_jobs.py            starts jobs on their schedules
task_reaper.py          deletes terminated tasks
constraint_enforcer.py  stops tasks on nodes that no longer satisfy their constraints
orphans.py              marks the tasks of lost nodes as orphaned
drain/                  moves a node's tasks away
groups/                 orders the planned stops of the members of replication groups
claims/  data_loss/     pin tasks to the node with their data; warn if data may be left behind
"""
