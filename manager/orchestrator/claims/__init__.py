"""Data locality: a claim pins a volume, a host directory or a stateful slot to a node.

    core/mounts.py       lists the mounts that hold data; core/labels.py reads `skep.stateful`
    core/consumers.py    finds a slot's claims, and the services that share its data
    core/node_choice.py  chooses the node for new data
    core/binding.py      reserves and binds claims, in the transactions that update their tasks
    core/placement.py    pins a pending task to its data's node, and explains why it waits
    core/admission.py    rejects or warns about unsafe specs, such as a second database replica
    core/writers.py      declares the guards of a task's data, and foresees the node's refusal
    core/findings.py     reports second writers that already run
    core/first_starts.py records whether a new database has completed its initialization
    core/image_volumes.py  drops the claim on an image's volume that no task has run well with
    core/architectures.py  keeps a declared database's files on one processor architecture
    core/passwords.py    keeps a former password from returning to a database's data
    core/initial_settings.py  compares the settings that a database reads only at its first start
    core/groups.py       keeps a replication group's members apart, and guards the group's end
    core/member_data.py  lists each member's volumes, and finds the members with current data
    core/setbacks.py     marks the homes on a disk that has gone back in time
    core/hazards.py      predicts which data a deploy would leave behind, for the deploy plan
    core/adoption.py     finds existing data, for adopt.py and for manager/stacks/write/claims.py
    core/same_node.py    finds the one node of a stack's services with `skep.same-node`
    core/split_stacks.py finds their tasks on other nodes, which same_node_loop.py stops
    scheduler_hooks.py   plugs placement.py and binding.py into the scheduler
    operations.py        lists, moves and releases claims

A service creates claims if it is stateful, or if its stack uses the 0.4.0 defaults. A claim applies
to every service that mounts the volume, so the pinned node is never written into a spec. The manual
and the messages call that node the data's *home*.

Invariants:
- A claim is written in the same transaction that assigns the first task that uses the data, so the
  store records the node before any data is written there. Volumes declared by an image are claimed
  when the node reports the container.
- A claim outlives its tasks, its service and its node. Once it has volumes, only a user can
  release it, or the end of its replication group. A provisional claim is the exception.
- The node refuses a task whose claimed volume is missing (agent/tasks/claimed_volumes.py).
- The node admits only the permitted writers of a task's data, by the task's labels
  (engine/containers/exclusive_mounts.py).
"""
