"""Compute the plan of a deploy or a rollback: prepare, write, compare, check, order."""
