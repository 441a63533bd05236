"""Alias of the `skep` entry point, so that the Helm chart can use one path in all releases."""

from skep.client.main import main

__all__ = ["main"]
