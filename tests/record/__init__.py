"""A record of what deploys and rollbacks decide, at each of the stacks' defaults. See README.md."""
