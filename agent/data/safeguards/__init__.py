"""The safeguards that moves, backups and restores share.

space.py         refuses data that does not fit, and ends a step or a task at the reserve
mounts.py        finds the containers that would fail an operation after its stop
mapped_files.py  makes the times of files reveal writes through a mapping
core/            the size of the reserve
"""
