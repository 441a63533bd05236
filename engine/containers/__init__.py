"""Operations on containers. A file is named for its operation, such as `start.py`."""
