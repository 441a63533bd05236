"""One member of Raft as a state machine, without a clock, network or disk.

`Raft` (raft.py) receives ticks, messages and proposals, and returns the work to store, send and
apply. It behaves like etcd's raft, and is tested with that project's public traces.

    tick step propose ──► raft.py ──► check ► terms ──► follower, candidate, leader
    read_index ...                    reject  newer?      │ replication proposing reads snapshot
                                                          ▼
    ready ◄── ready_tracker.py ◄── RaftState (state.py): log ► unstable ► Storage
                                                         tracker ► progress, quorum
                                                         outbox, when_stored

Roles: a follower becomes a candidate after an election timeout, with pre-votes only once a majority
is willing, and a leader with a majority of votes. Every role becomes a follower at a newer term; a
leader also after an election timeout without a quorum, or after applying its own removal.

Invariants:
- Votes and acknowledgements, the member's own included, are sent only once they are stored:
  `RaftState.send_when_stored`.
- Term, vote and commit index never decrease. A member learns a commit index only for entries that
  it is known to share: heartbeats carry min(match, commit), appends commit what they confirm, and a
  snapshot commits only with its state or where the terms agree.
- A leader commits by counting only entries of its own term, and serves no read before it has
  committed one.
- An append that agrees with the log truncates nothing; a committed entry is never replaced.
- Replies carry their term, and older ones change nothing. Messages that no correct member sends are
  refused.
- One change of membership at a time: the next is refused until the last is applied, and no member
  starts an election before it has applied a committed one. A change takes effect when it is applied
  (as in etcd), not when it is appended; these two rules make that safe.
- Contradictory storage is refused at the start (check.py), never repaired by dropping parts.
- No step scans the whole log: searches bisect, reads are bounded.

Rules for the driver (`manager/consensus`):
- A cluster's first manager stores the result of `bootstrap.first_entries`; a joining one starts
  empty. Raft ids are never reused.
- After each call, while `has_ready()`: do the work of `ready()` in the order of its docstring, then
  call `advance()`. With `Config.is_async_storage`, two workers store and apply, and pass their
  responses to `step`; all other messages are sent immediately.
- Pass `step` only messages whose `sender` was checked against the certificate. On `MessageRefused`,
  drop and count the message.
- Call `report_unreachable` when sending fails, and `report_snapshot` at the end of every snapshot,
  successful or not: until then that member gets nothing else.
- Storage reads from memory (`MemoryLog`), and shows writes before they are acknowledged. Compact
  only entries that are applied and in a snapshot, and keep some for slow members. After a change of
  membership, take a snapshot if the log does not reach back to its first entry: a member gets no
  snapshot that does not name it.
- A failed write, and every AssertionError, stops the manager; writes are never retried.
- Reads use `read_index` in safe mode. Lease mode trusts clocks, and is wrong if a follower restarts
  within the lease.
- A leader transfers leadership before it removes itself: of two members, the other might never
  learn of the removal.

Terms: entry, term, index, commit and apply are as in the paper. *match*, *next*: the last entry
that a member is known to have, and the next to send. *joint*: a configuration that needs two
majorities. *learner*: a member without a vote. *ready*: work that is due.

To add a message: add its kind to messages.py (never reuse a number), its validation to check.py,
its term handling to terms.py, its case to the receiving role, and a script to tests/sim/scripts.
After a change of behavior, record the scripts again (`python -m tests.sim.record`) and review the
diff.
"""
