"""Decide which clock to believe, and how a step changes the stored times."""
