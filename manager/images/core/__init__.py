"""Decisions about the images of the cluster."""
