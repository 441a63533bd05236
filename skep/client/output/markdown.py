"""Quote users' text in Markdown, for the comments of GitHub and GitLab.

Both sites find mentions, references and emoji after parsing, so backslashes do not stop them. Only
code is exempt. GitLab also runs a line that begins with a slash as a quick action.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from skep.client.output.terminal import escape, strip_colors

_MAX_TEXT_BYTES: Final = 1000
_URL: Final = re.compile(r"https?://[\w.-]+(:\d+)?(/[\w./~@+=%-]*)?", re.ASCII)
# Parsers limit the length of a delimiter, so a longer delimiter could not enclose every run.
_BACKTICK_RUN: Final = re.compile("``+")


def format_code(text: str) -> str:
    """Return a code span."""
    text = _to_line(text) or " "
    return f"`` {text} ``" if "`" in text else f"`{text}`"


def format_link(url: str) -> str:
    """Return a link that shows its own target. Anything but a plain web address becomes code."""
    return f"<{url}>" if len(url) <= _MAX_TEXT_BYTES and _URL.fullmatch(url) else format_code(url)


def format_code_block(lines: Sequence[str], language: str, max_bytes: int) -> str:
    """Return a fenced block with the lines that fit into `max_bytes`, and a count of the others."""
    shown: list[str] = []
    for line in map(_to_line, lines):
        safe_line = f" {line}" if line.startswith("/") else line
        max_bytes -= len(safe_line.encode()) + 1
        if max_bytes < 0:
            shown.append(f"... and {len(lines) - len(shown)} more lines")
            break
        shown.append(safe_line)
    return "\n".join([f"```{language}", *shown, "```"])


def _to_line(text: str) -> str:
    """Return one line of limited length, with escapes for characters that could end the code."""
    text = _BACKTICK_RUN.sub(lambda run: r"\x60" * len(run[0]), escape(strip_colors(text)))
    data = text.encode(errors="backslashreplace")
    suffix = "..." if len(data) > _MAX_TEXT_BYTES else ""
    return data[:_MAX_TEXT_BYTES].decode(errors="ignore") + suffix
