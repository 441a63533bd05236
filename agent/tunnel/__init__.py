"""The node's side of tunnels: dial a manager on request, and serve its engine API calls.

See `manager.tunnel` for how a request travels from the client to the node.
"""
