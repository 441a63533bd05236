"""Run the Raft core: `RaftNode` (node.py) connects core/ to disk, network and state machine.

    propose  read_barrier  inbound.py ◄── rpc.py ◄── other members
       │          │           │
       └──────────┴─────► driver.py: Ready loop ──► transport: appends are sent immediately
                           │         │
               writer.py ◄─┘         └─► applier.py ──► StateMachine, members, proposals, barriers
      one fsync per batch;                 a few entries at a time
      then its responses are sent             └─► snapshots.py: save a snapshot, compact the log

The member table (members.py) holds each member's node id and address.

Invariants:
- Nothing is acknowledged before its fsync.
- A new commit index alone causes no write, but is stored with the next write (docs/decisions/0011).
- A read joins the next ReadIndex round, never a round that is already in flight.
- During a burst of writes, commit notifications are delayed by up to 20 ms, and so are appends to
  followers that are not needed for the quorum (append_batcher.py).
- A new leader accepts no proposals before it has applied an entry of its own term.
- A snapshot is on disk before the log is compacted. While it is being sent to a slow follower, it
  is retained together with the entries that follow it.
- A removed member is notified and stops; its messages are rejected from then on. A node that has
  lost its log must rejoin with a new Raft id.
- Proposals, reads, received messages and finished writes are processed immediately
  (`RaftDriver.process_now`); everything else waits for the next iteration of the event loop.
- A member whose disk hangs gives up leadership, and starts no election (disk_watchdog.py).
- Timers decide only when an election begins (settings.py). Reads use no lease and no clock.
- An up-to-date follower acknowledges an append before applying the entries that the append commits.

Limits: a command may be up to 1.5 MiB, and uncommitted proposals may total 64 MiB. A snapshot is
taken every 10,000 entries or 32 MiB. If the last snapshot was larger than 4 MiB, the next is
deferred until the log has grown by at least that snapshot's size.
"""
