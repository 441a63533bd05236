"""The Raft log on disk (raft.db), and the keys that encrypt it.

interface       `RaftStorage`, which the Raft driver uses
sqlite_storage  its implementation: runs the calls of `database` on a thread (`serial_executor`)
database        the transactions on an open file; `tables` has the schema
recovery        creates a file, or opens and verifies it, also against its `commit_mark`
record_codec    encrypts and checksums each row, with a `cipher`
keys            the keys, autolock and rotation; `unlock_backoff` slows down guessing
"""
