"""`skep cluster upgrade`: upgrade the nodes of a cluster, one at a time."""
