"""The settings of a release, from flags and variables."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

# Each supported system, with its suite in the apt repository.
SUITE_BY_SYSTEM = {"debian12": "bookworm", "debian13": "trixie", "ubuntu24.04": "noble"}
ARCHITECTURES = ("amd64", "arm64")
# Without credentials, which every wheel and package would carry.
_ADDRESS = re.compile(r"https?://[^\s/@?#]+(/[^\s?#]*)?")


@dataclass(frozen=True)
class Settings:
    """What to build, and for which address."""

    address: str
    keys: Path
    dist: Path
    systems: Sequence[str]
    architectures: Sequence[str]
    has_site: bool
    tag: str


def parse_settings(checkout: Path) -> Settings:
    """Read the command line and the environment; exit with 2 if a setting is missing or invalid."""
    parser = argparse.ArgumentParser(
        prog="make release",
        epilog="SKEP_RELEASE_ADDRESS is the address at which dist/ will be served. "
        "SKEP_RELEASE_KEYS is a folder from packaging/release/make_keys.sh.",
    )
    parser.add_argument("--systems", nargs="+", choices=SUITE_BY_SYSTEM, default=SUITE_BY_SYSTEM)
    parser.add_argument("--architectures", nargs="+", choices=ARCHITECTURES, default=ARCHITECTURES)
    parser.add_argument("--dist", type=Path, default=checkout / "dist")
    parser.add_argument("--no-site", action="store_true", help="leave out the manual as HTML")
    args = parser.parse_args()

    address = os.environ.get("SKEP_RELEASE_ADDRESS", "")
    if not _ADDRESS.fullmatch(address):
        parser.error(
            "set SKEP_RELEASE_ADDRESS to the address at which dist/ will be served, such as "
            "https://example.com/skep, without credentials or a query"
        )
    keys = os.environ.get("SKEP_RELEASE_KEYS")
    if not keys:
        parser.error(
            "set SKEP_RELEASE_KEYS to the folder with the signing keys. "
            "Before the first release, create it with `packaging/release/make_keys.sh FOLDER`"
        )
    return Settings(
        address=address.rstrip("/"),
        keys=Path(keys).expanduser().absolute(),
        dist=args.dist.absolute(),
        systems=sorted(set(args.systems)),
        architectures=sorted(set(args.architectures)),
        has_site=not args.no_site,
        tag=os.environ.get("SKEP_RELEASE_TAG", ""),
    )
