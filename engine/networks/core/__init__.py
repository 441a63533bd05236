"""Pure logic of networks: port bindings, DNS, options and firewall rules."""
