"""Choose nodes for tasks: pure functions of the nodes' state.

`Scheduler` (scheduler.py) receives every node and task, and yields decisions in batches: a node for
a task, or the reason why none fits. It applies each decision optimistically;
`undo_decision` reverts it, and recheck.py revalidates it in the committing transaction.

Invariants:
- Placing a task takes O(log nodes), regardless of the number of services: only the nodes that have
  tasks or failures of the task's service are visited.
- A change of a node costs O(log nodes) in each cached node tree, when that tree is next used.
- Keys in the heaps only grow while tasks are placed; an outdated key is corrected when it reaches
  the top.
- The heaps choose the same node as a scan of all nodes (test_scheduler_properties.py).
- A task prefers the nodes that have its volumes, among those that spreading allows. It waits only
  for its slot's old task to stop there, or for the node to reach a new leader.
- A task avoids the nodes that are cut off from its networks, unless it is bound to them.
- After a registry outage, a task without data prefers nodes that have its image over spreading.
- A task holds its resources and ports until it has ended; for spreading, only tasks that should run
  count.

To add a filter: write its class in filters.py, list it in `pipeline.FILTERS`, and add its input to
requirements.py.
"""
