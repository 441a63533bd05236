"""The builds of `skep stack deploy`, whose client sends only the files that have changed."""
