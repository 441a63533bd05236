"""Pure logic of overlay networks: kernel tables, load balancing, packet filters and IPsec."""
