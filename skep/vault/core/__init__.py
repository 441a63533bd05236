"""Pure code for Vault: responses and settings."""
