"""Sample the CPU, memory and network usage of the node and its tasks, for the heartbeats."""
