"""The commands of `skep` that run or inspect a node on this machine."""
