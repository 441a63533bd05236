"""PostgreSQL that fails over: its commit rate, and its pauses."""
