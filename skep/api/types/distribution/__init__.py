"""Images in a cluster: their sharing, settings, signatures and removal."""
