"""The Docker-style --filter flag."""

from __future__ import annotations

import argparse
from collections.abc import Iterable


def add_filter_flag(parser: argparse.ArgumentParser, help_text: str) -> None:
    """Add -f and --filter. `args.filter` is a list of (key, value) pairs."""
    parser.add_argument(
        "-f",
        "--filter",
        type=_parse_filter,
        action="append",
        default=[],
        metavar="KEY=VALUE",
        help=help_text,
    )


def group_filters(filters: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """Group the values by key, for the API's `filters` parameter."""
    grouped: dict[str, list[str]] = {}
    for key, value in filters:
        grouped.setdefault(key, []).append(value)
    return grouped


def _parse_filter(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not key or not equals:
        raise argparse.ArgumentTypeError(f"{text!r} is not a filter: write KEY=VALUE")
    return key, value
