"""Verify the signatures of the real `cosign` and `notation`, in a real registry."""
