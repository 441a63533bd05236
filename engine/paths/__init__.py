"""Probe the tunnels to other nodes, and withdraw unreachable tasks from load balancing."""
