"""Connections between the nodes of a swarm, over mutual TLS on one port.

Images and volumes travel this way. Each of these services checks its own tickets.

    server.py     accepts connections, and passes each to the service that its first message names
    listeners.py  opens the port outside WireGuard, inside it, or both
    client.py     connects to a peer whose fingerprint the leader has given
    wire.py       the framing of messages
"""
