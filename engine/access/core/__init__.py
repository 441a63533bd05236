"""The allow-lists of the fields of containers and execs."""
