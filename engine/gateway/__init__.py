"""The HTTP gateway of a node: its sandbox, its routes, and the proxy that serves them."""
