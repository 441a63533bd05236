"""The `skep.*` labels."""
