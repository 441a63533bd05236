"""The Raft log on disk (raft.db), and the keys that encrypt it."""
