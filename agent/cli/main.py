"""The entry point of the `skep` command under the name that every release has, for the chart."""

from skep.client.main import main

__all__ = ["main"]
