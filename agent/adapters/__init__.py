"""Adapters that connect the agent to the engine, the managers and the disk."""
