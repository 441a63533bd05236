"""Values of `--chmod` and `--chown`, without any I/O."""
