"""Facts about the machine: its interfaces, addresses, firewall and disk space."""
