"""Choose nodes for tasks: pure functions of the nodes' state.

`Scheduler` (scheduler.py) receives every node and task, and yields decisions in batches: a node for
a task, or the reason why none fits. It applies each decision optimistically;
`undo_decision` reverts it, and recheck.py revalidates it in the committing transaction.

Invariants:
- Placing a task takes O(log nodes), regardless of the number of services: only the nodes that have
  tasks or failures of the task's service are visited.
- A change of a node costs O(log nodes) in each cached node tree, when that tree is next used.
- Candidate nodes are kept in heaps. Their keys only increase while tasks are placed, so a stale key
  is corrected lazily, when it reaches the top.
- The heaps choose the same node as a scan of all nodes (test_scheduler_properties.py).
- Among the nodes that the spread strategy allows, a task prefers one that has its volumes. It waits
  for that node only while the slot's old task is stopping there, or while the node is reconnecting.
- A task avoids nodes that are partitioned from its networks, unless they hold its data or no other
  node is eligible.
- After a registry outage, image locality takes precedence over spreading for a task without data.
- A task holds its resources and ports until it has ended, but the spread strategy counts only
  tasks that are meant to be running.

To add a filter: write its class in filters.py, list it in `pipeline.FILTERS`, and add its input to
requirements.py.
"""
