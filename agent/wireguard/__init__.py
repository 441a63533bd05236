"""WireGuard between the nodes: the agent's part, between the leader and `engine/wireguard`.

core/updates.py   merges the leader's updates into a configuration, and builds reports
sync.py           applies them to the interface and the overlays, rotates keys, and reports
"""
