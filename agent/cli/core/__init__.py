"""Pure plans of an installation and of an upgrade."""
