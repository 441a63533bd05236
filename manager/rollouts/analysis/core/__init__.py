"""The statistics and criteria of canary analysis, free of I/O."""
