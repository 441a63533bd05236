"""Handle a broken link to the leader: relay a node's connections, and diagnose a manager's.

`rpc.py` carries a node's connections through a follower; `agent/swarm/detour.py` is the node's
side. `cut_off.py` tells a manager's clients that it has lost the leader, and the cluster has not.

A relay leads only to the present leader, and never sees the plain text.
"""
