"""The pytest plugins that run the suite: namespaces, tiers, allowed skips and durations."""
