"""`skep version`, the `--version` flag, and the metadata that docker requests from a plugin."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from skep.api.versions import CURRENT, MINIMUM, format_version
from skep.client.command import Command
from skep.client.output.formats import add_format_flags, format_items, print_object
from skep.client.output.terminal import print_lines
from skep.process.version import installed_version, revision


class _ShowVersion(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        """Print version and build in the format of `docker --version`, and exit."""
        print_lines([f"Skep version {installed_version()}, build {revision() or 'unknown'}"])
        parser.exit()


def add_version_flag(parser: argparse.ArgumentParser) -> None:
    """Add --version to a command."""
    parser.add_argument(
        "-v", "--version", action=_ShowVersion, nargs=0, help="show the version, and exit"
    )


def print_plugin_metadata(_words: Sequence[str]) -> None:
    """Print the Docker CLI plugin metadata, for when `skep` is symlinked as `docker-rollout`."""
    metadata = {
        "SchemaVersion": "0.1.0",
        "Vendor": "Skep",
        "ShortDescription": "Control canaries and blue-green rollouts",
    }
    print_lines(format_items("json", [metadata]))


def _print_version(args: argparse.Namespace) -> None:
    version, oldest, newest = installed_version(), format_version(MINIMUM), format_version(CURRENT)
    fields = {"Version": version, "ApiVersion": newest, "MinAPIVersion": oldest}
    print_object(args, fields, [f"skep {version}, API {oldest} to {newest}"])


VERSION = Command(
    description="Show the version of this installation, and the versions of the Docker Engine API "
    "that its daemon serves. `docker version` shows the version of a running daemon.",
    examples=("skep version", "skep version --format '{{.Version}}'"),
    add_arguments=add_format_flags,
    run=_print_version,
)
