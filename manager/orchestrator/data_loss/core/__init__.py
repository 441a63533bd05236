"""Decide which volumes are at risk, and describe the risks. No I/O."""
