"""The entry point in the `skep` scripts that releases 0.1 and 0.2 installed."""

from skep.client.main import main

__all__ = ["main"]
