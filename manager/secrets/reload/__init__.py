"""Reloads: give running tasks new versions of secrets and configs, without a restart."""
