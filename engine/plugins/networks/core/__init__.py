"""The messages of network and IPAM plugins, without I/O."""
