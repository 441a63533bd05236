"""Split a secret into the values that a program may print alone, so that they can be masked."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

_MIN_PART_LENGTH: Final = 4
# The values in a secret that is a `.env`, YAML or JSON file, and the password in a URL.
_VALUE: Final = re.compile(
    r"""[=:](?=\s{0,8}(?:"((?:[^"\\]|\\.){1,400})"|'([^']{1,400})'|([^\s"',;@&]{1,400})))"""
)


def list_secret_parts(text: str) -> set[str]:
    """Return the lines of a secret, and the values in them."""
    return {part for part in _iter_parts(text) if len(part) >= _MIN_PART_LENGTH}


def _iter_parts(text: str) -> Iterator[str]:
    for line in text.splitlines():
        yield line.strip()
        yield line.partition("=")[2].strip()
        for match in _VALUE.finditer(line):
            value = match[1] or match[2] or match[3]
            yield from (value, re.sub(r"\\(.)", r"\1", value), *value.split("\\n"))
