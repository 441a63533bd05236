"""The engine's decisions: pure code that uses no clock, socket or disk."""
