"""Operations on volumes. A file is named for its operation, such as `create.py`."""
