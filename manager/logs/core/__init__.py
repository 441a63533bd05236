"""Select the tasks whose logs a client receives, and the nodes that have them."""
