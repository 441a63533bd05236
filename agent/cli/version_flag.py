"""The `--version` flag, as in `docker` and `dockerd`."""

from __future__ import annotations

import argparse
import importlib
import sys


class _ShowVersion(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        """Print version and build, and exit."""
        # Imported lazily, because every command loads this module.
        line = importlib.import_module("agent.cli.version_command").format_version_line()
        sys.stdout.write(f"{line}\n")
        parser.exit()


def add_version_flag(parser: argparse.ArgumentParser) -> None:
    """Add the flag to a command."""
    parser.add_argument(
        "-v", "--version", action=_ShowVersion, nargs=0, help="show the version, and exit"
    )
