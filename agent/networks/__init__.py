"""`docker network` on a swarm node, for both local and swarm networks."""
