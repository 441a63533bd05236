"""The node's side of tunnels: dial a manager on request, and serve its engine API calls.

`manager.tunnel` describes the whole path.
"""
