"""The dispatcher: manages agent sessions, and sends the agents their tasks and overlay networks.

rpc.py  agent_sessions.py    sessions and heartbeats; core/sessions.py tracks session timeouts
machines.py                  refuses clones, and finds disks set back (core/registration.py)
loop.py                      sends rate-limited assignments (core/assign.py), stores task statuses
failure_detector.py          marks nodes down after session loss; absent_nodes.py probes them
overlay_rpc.py  overlays.py  send overlay network state: members, VIPs, canary weights and keys
attachments.py               attaches standalone containers to swarm networks
"""
