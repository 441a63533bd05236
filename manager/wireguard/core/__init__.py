"""Pure decisions about WireGuard: phases, addresses, keys, relays and findings."""
