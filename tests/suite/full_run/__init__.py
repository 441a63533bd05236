"""`make test-all`, `test-release` and `test-apps`: long runs that can be resumed and added up.

plugin.py     runs the files that have no result yet, and records each file as it ends
suites.py     the files and tests of each suite, and their shards
record.py     the results, by the tree that was tested
__main__.py   `make test-status` and `make test-durations`
"""
