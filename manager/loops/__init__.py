"""The leader's loops: each compares the present state with the desired one, and acts.

    store ── watch ──► feed.follow ──► look  at everything, once
                                       take  each change
                                       act   on what is due ──► store.batch, checked again there

    orchestrate   services, ended tasks, changed nodes: create, replace and stop tasks
    allocate      services, networks, new tasks: ports and addresses; then tasks are pending
    schedule      pending tasks and nodes: choose nodes, one slice of decisions at a time
    dispatch      assigned tasks: send each node its changes, and check its reports
    reap enforce orphans   delete ended tasks, empty unfit nodes, give up tasks of lost nodes
    overlays network_keys  members, services and keys of overlay networks, for each node
    log_broker    readers of logs: order logs from nodes, and pass them on

Laws:
- A loop keeps only state that it can read from the store again. It reads everything when it starts,
  after a failure, and after it fell behind.
- Plans are checked again in the transaction: the service still has that spec, the task still waits,
  states only grow.
- No loop waits for more changes. Changes that arrive while it acts are processed together; nodes
  are served one per round of the event loop.
- A subject rests four times as long as its last check took (`agenda.py`), so that no service can
  occupy the processor.
- A task without anything to allocate becomes pending in the transaction that creates it, which
  saves an entry.
- Reports change only tasks of their node, and only forward. Their times are the node's, between the
  last report and now.

To add a loop for services: a class with `look`, `take`, `act` and `run`, its line in
leader/service_loops.py, and a test in test_service_loops.py, where all loops run with simulated
agents. To add another loop of the leader: a class with `run`, and its line in
`Manager._begin_term`.
"""
