"""Operations on swarm-scoped networks."""
