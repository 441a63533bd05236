"""The proposals of `skep init`, and the edits that add them to a file."""
