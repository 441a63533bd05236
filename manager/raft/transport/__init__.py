"""Raft messages between managers, over gRPC."""
