"""Set up, upgrade and remove the machines of a cluster, through ssh and sudo."""
