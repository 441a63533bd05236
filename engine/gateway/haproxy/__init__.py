"""The HAProxy process of a node's gateway, its files, and its runtime API."""
