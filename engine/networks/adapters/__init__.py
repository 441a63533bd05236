"""Links, namespaces, nftables and DNS on this host."""
