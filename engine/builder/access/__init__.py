"""Access control for builds: entitlement checks, and a separate build cache per user scope."""
