"""Dockerfile instructions, as `docker build`, `commit` and `import` use them."""
