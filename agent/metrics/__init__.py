"""The node's metrics for Prometheus."""
