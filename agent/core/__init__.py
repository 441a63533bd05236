"""The agent's pure logic, which performs no I/O."""
