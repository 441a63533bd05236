"""Deterministic simulation of Raft, without a real clock, network or disk."""
