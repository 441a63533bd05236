"""The nodes' reports for `skep doctor --bundle`, fetched through their tunnels.

    client ─► routes.py ─► collect.py ══► `agent.diagnostics` on each node

The manager passes reports on without decoding them, and holds only a few at a time. The client
removes the secrets (`skep.client.bundle`).
"""
