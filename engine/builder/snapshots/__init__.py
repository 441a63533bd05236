"""Snapshots: the writable overlay mounts of build steps, and read-only views of layers."""
