"""`skep cluster init` and `skep node add`: check machines, plan, and make them nodes."""
