"""Handle broken links to the leader: relay node connections, and diagnose network partitions.

`rpc.py` proxies a node's connections through a follower; `agent/link/relay_fallback.py` is its
client. `partition.py` tells clients when the cluster has a leader that this manager cannot reach.

A relay connects only to the current leader, and never sees plaintext.
"""
