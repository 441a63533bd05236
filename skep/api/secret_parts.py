"""Split a secret into the values that a program may print alone, so that they can be masked."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from skep.api.credential_values import may_show_setting

_MIN_PART_LENGTH: Final = 4
# The values in a secret that is a `.env`, YAML or JSON file, and the password in a URL.
_VALUE: Final = re.compile(
    r"""[=:](?=\s{0,8}(?:"((?:[^"\\]|\\.){1,400})"|'([^']{1,400})'|([^\s"',;@&]{1,400})))"""
)
# A line or a JSON member with one word. `name:word` does not match, since it may be a login.
_SETTING: Final = re.compile(
    r"""^[ \t]*(?:export )?([\w.-]+) *(?:=|: ) *["']?([\w./-]+)["']?[ \r]*$"""
    r"""|"([\w.-]+)": *("[\w./-]+"|[\w.]+),?""",
    re.MULTILINE,
)


def strip_settings(text: str) -> str:
    """Return a secret without its harmless settings, such as `debug=true` or `"port": 5432`."""

    def strip(match: re.Match[str]) -> str:
        name, value = filter(None, match.groups())
        return "\n" if may_show_setting(name, value.strip('"')) else match[0]

    return _SETTING.sub(strip, text)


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
