"""The engine's pure logic, which uses no clock, socket or disk."""
