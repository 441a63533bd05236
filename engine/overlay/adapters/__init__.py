"""Kernel adapters for overlay networks: VXLAN, IPsec, conntrack and nftables."""
