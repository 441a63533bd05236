"""Image storage on disk: blobs, layers and root filesystems."""
