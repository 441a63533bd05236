"""Pure audit log logic: which requests are recorded, and how they are described."""
