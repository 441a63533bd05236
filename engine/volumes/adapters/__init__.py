"""The volumes' directories on disk, and paths that are pinned while they are mounted."""
