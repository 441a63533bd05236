"""Applies the cluster's trust policy and compatibility level to the engine."""
