"""`make release`, and what it builds."""
