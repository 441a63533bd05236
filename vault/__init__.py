"""A client for Vault and OpenBao, shared by managers and nodes."""
