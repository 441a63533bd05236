"""The local end of `skep port-forward`: listening sockets, and one relay for each connection."""
