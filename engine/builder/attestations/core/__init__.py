"""Attestations of builds: how an image came to be, and what is in it."""
