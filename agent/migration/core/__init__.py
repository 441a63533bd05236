"""Plan a migration from Docker: which objects move, in which order, and in which form."""
