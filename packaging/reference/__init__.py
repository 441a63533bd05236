"""Generate the manual's reference pages and the man page from the tables in the source.

`make reference` runs this package. It is imported as `reference`, with packaging/ on the path,
because a library has the name `packaging`.
"""
