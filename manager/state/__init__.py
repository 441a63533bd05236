"""The replicated store, and the retention of its Raft log."""
