"""The further chapters of the manual of 0.3.0. Each runs on a cluster of its own."""
