"""The Dockerfile parser, shared by `docker build`, `commit` and `import`."""
