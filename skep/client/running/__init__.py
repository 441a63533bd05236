"""The client's side of `skep run` and `skep exec`."""
