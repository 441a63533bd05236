"""Synced secrets: the leader copies values from Vault."""
