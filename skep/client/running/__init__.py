"""The client's side of `skep run`."""
