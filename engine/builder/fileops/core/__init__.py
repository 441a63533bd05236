"""Parse and resolve `--chmod` and `--chown` values, without any I/O."""
