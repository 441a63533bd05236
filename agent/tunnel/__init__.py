"""The node's side of tunnels: dial the manager that asks, and serve its requests on the engine.

`manager.tunnel` describes the whole path.
"""
