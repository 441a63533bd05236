"""Third-party programs, unchanged, against a real node: `make test-clients`."""
