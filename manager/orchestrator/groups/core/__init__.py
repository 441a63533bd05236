"""The decisions on planned stops in replication groups."""
