"""Operations on images. A file is named for its operation, such as `pull.py`."""
