"""Operations on services, their revisions and their rollouts."""
