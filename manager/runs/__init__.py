"""`skep run`: one-off tasks of a service, and on-demand job runs.

    core/one_off.py    derives a one-off task from its service, and describes it to the client
    core/placement.py  chooses the task's slot and node, so that it can mount the service's data
    loop.py            stops and deletes one-off tasks, as decided by core/one_off.py
    core/job.py        starts a job's run, and reports its result
    operations.py      creates, starts, renews and removes one-off tasks; runs jobs

Invariants:
- A one-off task carries its service's id, and so inherits the owner, identity, scope and
  credentials. It is indexed by `one_off`, not `service` or `slot`, so it never counts as a replica.
- Its desired state goes from READY, in which the client attaches, to COMPLETE. It is never RUNNING,
  so the task never receives load-balanced traffic.
- The client holds a lease on its task. Leases are kept only in the leader's memory, so a new leader
  renews all of them. A task that loads a dump needs no lease: it lives as long as its restore.
"""
