"""The Docker-style --format and -q flags."""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Protocol, TypeVar

import msgspec

from skep.client.output.tables import format_table
from skep.client.output.terminal import UNSAFE_CHARACTERS, print_lines

T = TypeVar("T")


class OutputOptions(Protocol):
    """How a command prints. Every parsed command line has these attributes."""

    @property
    def prog(self) -> str:
        """The command's name, which begins its errors."""

    @property
    def quiet(self) -> bool:
        """Whether -q was given."""

    @property
    def format(self) -> str:
        """The value of --format, or ""."""


def add_format_flags(
    parser: argparse.ArgumentParser,
    *,
    quiet_help: str = "",
    json_help: str = "",
    own_formats: Sequence[str] = (),
) -> None:
    """Add --format, and -q if `quiet_help` is set. `args.format` is "" for the default format.

    `json_help` adds --json, for the commands that had it before --format. `own_formats` are extra
    format names that the command renders itself.
    """
    flags = parser.add_mutually_exclusive_group()
    flags.add_argument(
        "--format",
        type=lambda text: text if text in own_formats else _parse_format(text),
        default="",
        metavar="FORMAT",
        help=f"table (default); {''.join(f'{name}; ' for name in own_formats)}json, with one "
        "object on each line; a Go template; or 'table TEMPLATE'",
    )
    parser.set_defaults(quiet=False, json=False)
    if quiet_help:
        flags.add_argument("-q", "--quiet", action="store_true", help=quiet_help)
    if json_help:
        flags.add_argument("--json", action="store_true", help=json_help)


def print_listing(
    args: argparse.Namespace,
    items: Sequence[T],
    headings: Sequence[str],
    format_row: Callable[[T], Sequence[str]],
    *,
    key: Callable[[T], str] | None = None,
    field_headings: Mapping[str, str] | None = None,
) -> None:
    """Print objects as a table, or in the chosen format. -q prints `key`, or the first column.

    field_headings: headings for a `table TEMPLATE`, where they differ from the fields' names.
    """
    if args.quiet:
        print_lines(key(item) if key else format_row(item)[0] for item in items)
    elif args.format:
        print_lines(format_items(args.format, items, field_headings))
    else:
        print_lines(format_table([headings, *map(format_row, items)]))


def print_object(args: OutputOptions, item: object, lines: Iterable[str]) -> None:
    """Print an object as the given lines, or in the chosen format."""
    print_lines(format_items(args.format, [item]) if args.format else lines)


def print_stream_item(args: OutputOptions, item: object, line: str) -> None:
    """Print one object of a stream as the given line, or in the chosen format."""
    print_lines(format_items(args.format.removeprefix("table "), [item]) if args.format else [line])


def format_items(
    output_format: str, items: Sequence[object], field_headings: Mapping[str, str] | None = None
) -> Iterable[str]:
    """Render objects as lines of JSON or with a Go template."""
    if output_format == "json":
        return map(_encode_json, items)
    from skep.client.output.templates import render_items  # noqa: PLC0415 - slow to import

    return render_items(output_format, items, field_headings)


def _encode_json(item: object) -> str:
    text = msgspec.json.encode(item).decode()
    if not text.isascii() and "utf" not in (sys.stdout.encoding or "utf-8").lower():
        text = re.sub(r"[^\0-\x7f]+", lambda match: json.dumps(match[0])[1:-1], text)
    return UNSAFE_CHARACTERS.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def _parse_format(text: str) -> str:
    """Validate and normalize the value of --format before the command changes anything."""
    if text in ("", "table"):
        return ""
    if text != "json":
        from skep.client.output.templates import check_template  # noqa: PLC0415 - slow to import

        check_template(text)
    return re.sub(r"^table *(?=\{\{)", "table ", text)  # `docker` takes any number of spaces
