"""Verification of keyless signatures with the `sigstore` library, in a child process."""
