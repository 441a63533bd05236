"""Tunnels: streams from any manager to any node, which carry requests for the node's tasks.

    client ─► manager ──OrderDial──► leader ──Logs.Listen──► node      only if there is no tunnel
              manager ◄─────────────Connect───────────────── node      the tunnel
    client ◄► manager ◄═══════ one stream per request ═════► node's engine

Data never passes through the leader, so an open stream outlasts a change of leader. The node's side
is `agent.tunnel`, and both sides multiplex with `protos.tunnel`. broadcast.py sends one request to
many nodes.
"""
