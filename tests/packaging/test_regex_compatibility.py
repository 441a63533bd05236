"""Regular expressions behave the same on every supported Python."""

from __future__ import annotations

import re
from pathlib import Path

from tests.support.source_packages import find_source_files

ROOT = Path(__file__).parents[2]
_UNGUARDED_POSSESSIVE_GROUP = re.compile(r"(?<!\|\(\?!\))\)(?:[*+?]|\{[\d,]+\})\+")


def test_possessive_groups_end_with_a_failing_alternative() -> None:
    """Python before 3.11.5, which Debian 12 has, keeps the characters of a failed iteration.

    A last alternative that never matches, `(?:X|(?!))*+`, makes it restore the position.
    """
    unguarded = [
        f"{file.relative_to(ROOT)}:{number}"
        for file in find_source_files("*.py")
        for number, line in enumerate(file.read_text().splitlines(), 1)
        if _UNGUARDED_POSSESSIVE_GROUP.search(line)
    ]

    assert unguarded == []
