"""Truncate a task's output and mask its secrets, so that it can be stored in a revision."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Collection, Iterable
from typing import Final
from urllib.parse import quote

from skep.api.secret_parts import list_secret_parts
from skep.process.printable import escape_control_characters
from skep.process.stack_traces import SEARCHED_LINES, take_last_lines

MASK: Final = "***"
MAX_LINES: Final = 20
MAX_LINE_LENGTH: Final = 400
MAX_TEXT_LENGTH: Final = 4000

_MAX_SECRET_BYTES: Final = 64 << 10
_MAX_SECRET_PARTS: Final = 2000
_COLORS: Final = re.compile(r"\x1b\[[0-9;]*m")
# Managers do not keep a task's identity tokens, so mask anything that looks like a JWT.
_TOKEN: Final = re.compile(r"eyJ[\w-]{8,}\.[\w.-]*")


def is_maskable(values: Collection[bytes]) -> bool:
    """Return whether secrets are small enough to mask without delaying the leader."""
    separators = sum(value.count(separator) for value in values for separator in b"\r\n=:")
    return sum(map(len, values)) <= _MAX_SECRET_BYTES and separators <= _MAX_SECRET_PARTS


def list_secret_texts(values: Iterable[bytes]) -> set[str]:
    """Return the strings to mask: each secret, the values inside it, and their encodings."""
    texts = set()
    for value in values:
        text = _decode(value).strip()
        parts = list_secret_parts(text)
        texts |= {base64.b64encode(data).decode().rstrip("=") for data in (value, value.strip())}
        texts.add(value.hex())
        for part in (text, *parts):
            texts |= {part, quote(part, safe=""), json.dumps(part)[1:-1], repr(part)[1:-1]}
    return {text[:MAX_LINE_LENGTH] for text in texts if text}


def summarize_output(output: bytes, secret_texts: Collection[str]) -> str:
    """Return the last lines of some output, masked and truncated, with control codes escaped."""
    lines = output.rstrip().split(b"\n")[-SEARCHED_LINES:]
    # Search past the truncation point, so that a secret that straddles it still matches.
    search_length = 2 * MAX_LINE_LENGTH
    texts = [_decode(line[: 8 * search_length]).rstrip()[: search_length + 1] for line in lines]
    texts = take_last_lines(texts, MAX_LINES)
    joined = "\n".join(texts)
    present = [text for text in secret_texts if text in joined]
    masked = [_mask(text, present) for text in texts]
    while sum(map(len, masked)) > MAX_TEXT_LENGTH:
        del masked[0]
    return "\n".join(masked)


def _mask(line: str, secret_texts: Iterable[str]) -> str:
    """Truncate and mask a line. Secrets may overlap, so all are found before any is replaced."""
    shown = line[:MAX_LINE_LENGTH]
    hidden = {index for match in _TOKEN.finditer(shown) for index in range(*match.span())}
    for text in secret_texts:
        start = line.find(text)
        while 0 <= start < len(shown):
            hidden.update(range(start, min(start + len(text), len(shown))))
            start = line.find(text, start + 1)
    parts = (
        char if index not in hidden else "" if index - 1 in hidden else MASK
        for index, char in enumerate(shown)
    )
    escaped = escape_control_characters("".join(parts).expandtabs(4))
    is_truncated = max(len(line), len(escaped)) > MAX_LINE_LENGTH
    return escaped[:MAX_LINE_LENGTH] + ("..." if is_truncated else "")


def _decode(data: bytes) -> str:
    return _COLORS.sub("", data.decode(errors="replace"))
