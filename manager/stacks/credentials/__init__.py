"""Decide whether a secret or a variable keeps its present value. decision.py has the rule."""
