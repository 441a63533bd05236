"""The Raft log on disk (raft.db), and the keys that encrypt it.

interface       `RaftStorage`, which the Raft driver uses
sqlite_storage  its implementation, which calls `database` on a thread
database        reads and writes an open file in transactions; `tables` defines the schema
recovery        creates the file, or opens and verifies it; a commit mark detects lost commits
record_codec    encrypts and checksums each row, with a `cipher`
keys            encryption keys, autolock and rotation; `unlock_backoff` throttles unlock attempts
"""
