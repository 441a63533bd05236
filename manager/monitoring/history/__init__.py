"""A day of usage and traffic, which every manager keeps in memory and in files, outside Raft.

    the leader's samples ─► close_steps.py ─► reporting/history.py ◄─► loop.py ◄─► files.py
                                                     ▲                    │
                                                  rpc.py ◄────────────────┘ on each follower

Invariants:
- Only the leader closes fine steps. Each manager folds them into coarse steps by itself.
- Of two steps with the same key, the one that covers more time wins, so all managers converge.
- Followers and the leader exchange steps in both directions: a new leader may have been away.
- The history is never needed to start or to lead. A file that cannot be read is dropped.
"""
