"""Alias of the `skep` entry point, so that the Helm chart can use one path in all releases."""

from pathlib import Path

try:
    from skep.client.main import main
except ModuleNotFoundError as error:
    if error.name != "skep":
        raise
    # A clone's script of 0.1.0 or 0.2.0 starts here, and its environment lacks that package.
    raise SystemExit(
        "skep: this command was installed before the last `git pull`. "
        f"Run `make upgrade` in {Path(__file__).parents[2]}"
    ) from None

__all__ = ["main"]
