"""The dispatcher: holds the agents' sessions, and sends them tasks and overlay networks.

rpc.py  agent_sessions.py    sessions and heartbeats; core/sessions.py has their time-outs
loop.py                      paces assignments (core/assign.py), and stores status reports
failure_detector.py          marks nodes down after session loss; absent_nodes.py probes them
overlay_rpc.py  overlays.py  send members, VIPs, canary weights and keys
attachments.py               attaches standalone containers to swarm networks
"""
