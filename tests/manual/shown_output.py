"""Compare the output that a page shows with the real output of its commands."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from itertools import pairwise

from tests.manual.pages import read_blocks

_OMISSION = "..."
# What differs from run to run, and the text that stands for it.
_VARYING = {
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC|\[\d+:\d\d\]|(\d+m )?\d+[sm] old|[\d.]+ m?s\b": "TIME",
    r"\b[a-z0-9]{25}\b|(?:(?<=snapshot )|(?<=dump )|(?<=replaced-))\w{8}|\b\w{12}(?= +TIME)": "ID",
    r"\b(node|host)\d\b": "NODE",
    r"\b(Leader|Reachable) +\S+": "MANAGER VERSION",
    r" \([0-9a-f]{7}(-dirty)?\)": "",  # a commit, which a source archive lacks
    r"linux/\w+": "PLATFORM",
    r"\d+ of \d+ requests|order \d+ failed": "REQUESTS",
    r"Checks: \d+ passed": "CHECKS PASSED",
    r" +": " ",
}


def list_differences(pages: Iterable[str], commands: str, output: str) -> list[str]:
    """Return the differences between `output` and the `text` block that follows these commands.

    Lines may come in any order, since nodes work in parallel. A block without `...` must show all
    lines.
    """
    shown = _count_lines(_find_shown_output(pages, commands))
    printed = _count_lines(output)
    is_complete = bool(shown) and not shown.pop(_OMISSION, 0)
    missing = [f"not printed: {line}" for line in shown - printed]
    return missing + [f"not shown: {line}" for line in printed - shown if is_complete]


def _find_shown_output(pages: Iterable[str], commands: str) -> str:
    for page in pages:
        for block, following in pairwise(read_blocks(page)):
            if block.text == commands and following.language == "text":
                return following.text
    return ""


def _count_lines(text: str) -> Counter[str]:
    for pattern, replacement in _VARYING.items():
        text = re.sub(pattern, replacement, text)
    return Counter(filter(None, map(str.strip, text.splitlines())))
