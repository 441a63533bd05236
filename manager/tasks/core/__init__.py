"""The index that keeps tasks sorted and counted between requests. No I/O."""
