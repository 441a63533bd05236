"""Operations on services and their revisions."""
