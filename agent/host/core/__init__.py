"""Pure interpretation of the machine's addresses, firewall rules and disk space."""
