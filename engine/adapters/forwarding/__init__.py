"""The userland proxy: a process that forwards connections that NAT cannot translate."""
