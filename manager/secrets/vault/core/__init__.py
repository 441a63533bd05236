"""Pure logic for secrets synced from Vault: grouping, planning and problem tracking."""
