"""Operations on images, one per file."""
