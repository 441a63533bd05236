"""Tests of whole programs: one node, a cluster of nodes, or managers as processes."""
