"""`skep version`, and the output of the `--version` flag."""

from __future__ import annotations

import argparse
import sys

from api.versions import CURRENT, MINIMUM, format_version
from process.version import installed_version, revision


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add nothing: the command has no arguments."""
    del parser


def format_version_line() -> str:
    """Return the version and build in the format of `docker --version`."""
    return f"Skep version {installed_version()}, build {revision() or 'unknown'}"


def run(parsed: argparse.Namespace) -> int:
    """Print the versions of Skep and of its API."""
    del parsed
    sys.stdout.write(
        f"skep {installed_version()}, API {format_version(MINIMUM)} to {format_version(CURRENT)}\n"
    )
    return 0
