"""Keep the cluster time: compare it with the clocks, step it, and repair the stored times."""
