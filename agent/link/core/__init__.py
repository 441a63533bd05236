"""Pure decisions of the link."""
