"""Probes of the tunnels to other nodes, and the withdrawal of tasks that they cannot reach."""
