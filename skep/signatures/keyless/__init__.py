"""Verification of keyless signatures by the library `sigstore`, in a child process."""
