"""The builder: runs the steps of Dockerfiles and exports their results."""
