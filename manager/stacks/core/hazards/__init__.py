"""Compare a stack before and after a deploy, and name the changes that would harm it.

Each check reports a difference between the two states, so an unchanged stack has no such hazard.
"""
