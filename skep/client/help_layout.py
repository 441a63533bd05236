"""Lay out help: a command's usage and arguments, lists and paragraphs."""

from __future__ import annotations

import argparse
import shutil
import textwrap
from collections.abc import Iterable, Sequence

from skep.client.command import Command

_MAX_WIDTH = 100
_MAX_TERM_WIDTH = 28


def format_command_help(prog: str, command: Command, arguments: Sequence[argparse.Action]) -> str:
    """Return the help of a command."""
    positionals = [action for action in arguments if not action.option_strings]
    flags = [action for action in arguments if action.option_strings]
    parts = [f"Usage: {format_usage(prog, arguments)}"]
    parts += map(wrap, command.description.split("\n\n"))
    for title, actions in (("Arguments", positionals), ("Options", flags)):
        if actions:
            rows = [(format_term(action), describe_argument(action)) for action in actions]
            parts.append(format_list(title, rows))
    parts.append("\n  ".join(["Examples:", *command.examples]))
    return "\n\n".join(parts) + "\n"


def format_usage(prog: str, arguments: Sequence[argparse.Action]) -> str:
    """Return a command's synopsis, such as `skep stack rm [OPTIONS] STACK...`."""
    positionals = [action for action in arguments if not action.option_strings]
    flags = [action for action in arguments if action.option_strings]
    required = [format_term(action).strip() for action in flags if action.required]
    return " ".join([prog, "[OPTIONS]", *required, *map(_format_positional, positionals)])


def describe_argument(action: argparse.Action) -> str:
    """Return the help text of a flag or argument, with placeholders such as %(default)s filled."""
    return (action.help or "") % vars(action)


def format_term(action: argparse.Action) -> str:
    """Return a flag with its value, such as `-H, --host ADDRESS`, or an argument's name."""
    value = str(action.metavar or action.dest.upper())
    if not action.option_strings:
        return value
    flags = ", ".join(sorted(action.option_strings, key=lambda flag: flag.startswith("--")))
    indent = "    " if flags.startswith("--") else ""
    return f"{indent}{flags}" if action.nargs == 0 else f"{indent}{flags} {value}"


def _format_positional(action: argparse.Action) -> str:
    patterns = {"?": "[{}]", "*": "[{}...]", "+": "{}...", argparse.REMAINDER: "[{}...]"}
    return patterns.get(str(action.nargs), "{}").format(format_term(action))


def format_list(title: str, rows: Sequence[tuple[str, str]], min_width: int = 0) -> str:
    """Return a title, and rows of a term and its wrapped text."""
    term_widths = [len(term) for term, _ in rows if len(term) <= _MAX_TERM_WIDTH]
    width = max([min_width, *term_widths])
    lines = [f"{title}:"]
    for term, text in rows:
        lines += _format_row(term, text, width)
    return "\n".join(lines)


def _format_row(term: str, text: str, width: int) -> Iterable[str]:
    wrapped = textwrap.wrap(text, max(_get_width() - width - 5, 30), break_on_hyphens=False)
    terms = [term, *[""] * len(wrapped)]
    texts = ["", *wrapped] if len(term) > width else wrapped
    return (
        f"  {left:<{width}}   {right}".rstrip() for left, right in zip(terms, texts, strict=False)
    )


def wrap(paragraph: str) -> str:
    """Wrap a paragraph at the terminal's width."""
    return textwrap.fill(paragraph, _get_width(), break_on_hyphens=False)


def _get_width() -> int:
    return min(shutil.get_terminal_size((_MAX_WIDTH, 0)).columns, _MAX_WIDTH)
