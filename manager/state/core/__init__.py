"""The replicated store of cluster objects: tables, transactions, commands, events, snapshots.

    update(change), batch(changes) ─► queue ─► EntryBuilder: runs changes on one draft,
                                                 │           encodes and decodes each
                                                 ▼
            propose(command) ─► log ─► apply, on every manager ─► StoreState ─► View
                                                                    └────► events ─► Watchers

A `View` is a read-only view of the state, created in O(1). A *change* is a function that takes a
`Transaction`, and runs on the leader. One log entry (a *command*) holds several changes.

Invariants:
- Objects, and lists and maps inside them, are never changed in place.
- A command carries a sequence number, and is *void* (a no-op) unless it is the next in order. A
  change that a deposed leader computed from a stale state has no effect, and is retried.
- A change may run more than once, so it only reads and writes its transaction. Its caller gets the
  result, or error, only once the change is known to have seen the current state: after the commit,
  or after a read barrier if it wrote nothing.
- An object's version is the index of its entry; an update must carry the current version.
- Commands and snapshots use the state's schema version, which may be older than this release's. The
  leader raises the version once all managers can read the next one (`upgrades/raise_schema.py`).
  Until then, changes that need the newer schema are rejected, and managers can be downgraded.
- A change that cannot be decoded fails. A committed entry that cannot be decoded stops the manager:
  skipping it would make managers diverge.
- The store never waits for a watcher: a slow watcher is told that it missed events, and must read
  the state again.
- Snapshots of every schema are in tests/data/store, and must stay readable.
- The garbage collector scans objects at most once (`lifecycle/gc_tuning.py`). They have no cycles,
  and a full collection over a million objects would stop the process for a second. Stored Structs
  have `gc=False`.

Limits: 1.5 MB, about 400 objects and 10 ms of work per entry (up to 100 ms if commits are slow);
2,000 past events; 50,000 unread events per watcher, and 250,000 per control loop.

To add a kind of object: see tables.py. To add a field, even to a nested struct: give it a
default, raise `SCHEMA` by one, and add its line to additions.py. Never change a field's stored name
or type: add a new field instead.
"""
