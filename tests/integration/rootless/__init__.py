"""Rootless mode, run by an unprivileged user on a host of its own."""
