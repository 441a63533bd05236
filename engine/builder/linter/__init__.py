"""The Dockerfile linter: the build checks that `docker build --check` reports."""
