"""Deletes the containers, volumes, logs and built images of a removed preview."""
