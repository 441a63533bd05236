"""The packages that the daemon, the managers and the `skep` command share."""
