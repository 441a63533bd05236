"""Public key infrastructure: the tokens, keys, certificates and TLS channels of a swarm."""
