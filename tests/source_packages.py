"""The top-level packages of Skep's source, for tests that scan all of it."""

PACKAGES = ("agent", "api", "engine", "manager", "pki", "process", "protos")
