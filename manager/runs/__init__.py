"""`skep run`: one-off tasks of a service, and on-demand job runs.

    core/one_off.py    derives a one-off task from its service, and describes it to the client
    core/placement.py  chooses its slot and its node: where the service's data is
    loop.py            stops and deletes it, as decided by core/one_off.py
    core/job.py        starts a job's run, and reports its result
    operations.py      creates, starts, renews and removes one-off tasks; runs jobs

Invariants:
- A one-off task carries its service's id, and so inherits the owner, identity, scope and
  credentials. It is indexed by `one_off`, not `service` or `slot`, so it never counts as a replica.
- Its desired state goes from READY, in which the client attaches, to COMPLETE. It is never RUNNING,
  so the task never receives load-balanced traffic.
- Leases are only in the leader's memory. A new leader renews each task's lease.
"""
