"""One member of Raft as a state machine, without a clock, network or disk.

`Raft` (raft.py) receives ticks, messages and proposals, and returns the work to store, send and
apply. It behaves like etcd's raft, and is tested with that project's public traces.

    tick step propose ──► raft.py ──► validation ► terms ──► follower, candidate, leader
    read_index ...                                           │ replication proposing reads snapshot
                                                             ▼
    ready ◄── ready_tracker.py ◄── RaftState (state.py): log ► unstable ► Storage
                                                         tracker ► progress, quorum
                                                         outbox, messages_after_append

Roles: a follower starts a pre-vote after an election timeout, becomes a candidate if a quorum
grants it, and leader if it wins a quorum of votes. Any member that sees a higher term becomes a
follower. A leader also steps down when the quorum check fails, or after applying its own removal.

Invariants:
- Votes and acknowledgements, the member's own included, are sent only once they are persisted:
  `RaftState.send_after_append`.
- Term and commit index never decrease. A follower advances its commit index only over entries that
  are known to match the leader's: heartbeats carry min(match, commit), appends commit up to their
  last entry, and a snapshot commits only if it is restored or its term matches the log.
- A leader commits only entries of its own term by counting replicas, and serves no read before it
  has committed such an entry.
- A member that has forgotten entries helps to elect no leader that lacks them (lost_entries.py).
- An append without a conflicting entry truncates nothing; a committed entry is never replaced.
- Replies carry their term, and stale replies are ignored. Malformed messages are rejected.
- At most one conf change is pending: the next is rejected until the previous one is applied, and a
  member does not campaign while it has an unapplied conf change. These two rules make it safe for a
  conf change to take effect when it is applied (as in etcd), not when it is appended.
- Inconsistent storage is rejected at startup (validation.py), and never repaired by truncation.
- No step scans the whole log: lookups use binary search, and reads are bounded in size.

Rules for the driver (`manager/raft`):
- A cluster's first manager stores the result of `build_bootstrap_entries`. A joining manager starts
  empty. Raft ids are never reused.
- After each call, while `has_ready()`: process `ready()` in the order that `Ready` describes, then
  call `advance()`. With `async_storage_writes`, an append worker and an apply worker pass their
  responses to `step`; all other messages are sent immediately.
- Pass `step` only messages whose `sender` was checked against the certificate. On `MessageRefused`,
  drop and count the message.
- Call `report_unreachable` when sending fails, and `report_snapshot` after every snapshot transfer,
  successful or not: replication to that follower is paused until then.
- Call `report_boot` before the first tick after the machine has started.
- Call `report_contact` while a large message arrives. Messages may overtake each other.
- Storage reads from memory (`MemoryLog`), and exposes writes before they are acknowledged. Compact
  only entries that are applied and in a snapshot, and keep some for slow followers. After a conf
  change, take a snapshot if the log has been compacted: a follower is only sent a snapshot whose
  ConfState includes it.
- A failed write, a stored fork, and any unexpected error stop the manager. No write is retried.
- Reads use `read_index` in safe mode. Lease mode trusts clocks, and is wrong if a follower restarts
  within the lease.
- A leader transfers leadership before it removes itself: in a cluster of two, the other member
  might otherwise never learn of the removal.

Glossary: entry, term, index, commit and apply are as in the paper. *match*, *next*: the last entry
that a member is known to have, and the next to send. *joint*: a configuration that needs two
majorities. *learner*: a member without a vote. *Ready*: a batch of work for the driver.

To add a message: add its kind to messages.py (never reuse a number), its checks to validation.py,
its term handling to terms.py, its case to the receiving role, and a script to tests/sim/scripts.
After a change of behavior, record the scripts again (`python -m tests.sim.record`) and review the
diff.
"""
