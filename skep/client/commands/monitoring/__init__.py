"""Commands that show the cluster's problems, events, usage and dashboard."""
