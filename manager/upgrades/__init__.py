"""Clusters of mixed releases: feature gates, and the version of the stored state."""
