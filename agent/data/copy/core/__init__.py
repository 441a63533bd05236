"""Pure decisions about copies of volumes."""
