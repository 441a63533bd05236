"""The pure decisions about alerts."""
