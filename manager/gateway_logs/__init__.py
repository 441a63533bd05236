"""`skep gateway logs`: the access logs of all nodes' HTTP gateways, merged by time.

`node_log.py` reads one node's log in pages through its tunnel, and `merge.py` merges the pages.
Nodes do not know who owns a service, so the manager asks them in its own name, for only the
services that `selection.py` allows the caller to see.
"""
