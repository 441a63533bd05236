"""Choose nodes for tasks: pure functions of the nodes' state.

`Scheduler` (scheduler.py) receives every node and task, and yields decisions in batches: a node for
a task, or the reason why none fits. It counts a decision as committed; `forget` undoes it, and
recheck.py checks it again at the commit.

Invariants:
- Placing a task costs the logarithm of the number of nodes, however many services exist: only nodes
  with tasks or failures of a service are visited for it.
- Keys in the heaps only grow while tasks are placed; an outdated key is corrected when it reaches
  the top.
- The heaps choose the same node as a scan of all nodes (test_scheduler_properties.py).
- A task holds its resources and ports until it has ended; for spreading, only tasks that should run
  count.

To add a filter: write its class in filters.py, list it in `pipeline.FILTERS`, and add its input to
requirements.py.
"""
