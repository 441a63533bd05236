"""Format Markdown that GitHub and MkDocs render alike."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

# A code span or a link, else a character that Markdown or HTML would interpret.
_TOKEN = re.compile(r"`[^`]*`|\[[^\]]*\]\([^)]*\)|[*<]")
_ESCAPES = {"*": r"\*", "<": "&lt;"}


def escape(text: str) -> str:
    """Convert a help text to Markdown; its code spans and links are kept."""
    return _TOKEN.sub(lambda match: _ESCAPES.get(match[0], match[0]), text)


def format_table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table, with a final newline."""
    lines = [_format_row(columns), "|---" * len(columns) + "|", *map(_format_row, rows)]
    return "\n".join(lines) + "\n"


def replace_table(page: str, source: str, table: str) -> str:
    """Return a page with another table below the notice that names its source."""
    notice = f"<!-- This table is written by `make reference` from {source}. -->\n\n"
    introduction, rest = page.split(notice)
    _, ending = rest.split("\n\n", 1)
    return f"{introduction}{notice}{table}\n{ending}"


def _format_row(cells: Sequence[str]) -> str:
    texts = (re.sub(r"`[^`]*`", _escape_code, escape(cell)) for cell in cells)
    return "| " + " | ".join(text.replace("|", r"\|") for text in texts) + " |"


def _escape_code(span: re.Match[str]) -> str:
    # GitHub splits a cell at a bar inside a code span, and MkDocs would show a backslash there.
    return "|".join(part and f"`{part}`" for part in span[0].strip("`").split("|"))


def format_block(lines: Iterable[str]) -> str:
    """Return a block of text that no test runs, with a final newline."""
    return "\n".join(["```text", *lines, "```\n"])
