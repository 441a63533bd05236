"""Reports the node's named volumes to the managers."""
