"""Stacks, their plans and builds, rollouts, revisions, and versions of secrets."""
