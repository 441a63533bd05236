"""The kinds of work in a deploy's steps. table.py lists them."""
