"""Decode text files in UTF-8, UTF-16 or UTF-32, with any line endings."""

from __future__ import annotations

import codecs
from typing import Final

from skep.client.compose.core.report import ComposeError, Location

# Check UTF-32 first: its little-endian BOM starts with the UTF-16 BOM.
_ENCODINGS_BY_MARK: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


def decode_text(data: bytes, file: str) -> str:
    """Return a file's text, without a byte order mark and with Unix line endings.

    Errors: ComposeError for a legacy encoding, which cannot be guessed safely.
    """
    encoding = _detect_encoding(data)
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        location = Location(file, data.count(b"\n", 0, error.start) + 1)
        message = f"the text is not valid {encoding.upper()}: save the file as UTF-8"
        raise ComposeError(location.describe(message)) from None
    return text.lstrip("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def _detect_encoding(data: bytes) -> str:
    for mark, encoding in _ENCODINGS_BY_MARK:
        if data.startswith(mark):
            return encoding
    if data[:1] == b"\0":
        return "utf-16-be"
    return "utf-16-le" if data[1:2] == b"\0" else "utf-8"
