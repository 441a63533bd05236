"""Operations on networks and sandboxes. A file is named for its operation, such as `connect.py`."""
