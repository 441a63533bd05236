"""Pure decisions about secrets."""
