"""Parse PEM keys, certificates and CRLs, tolerating copy-and-paste and encoding artifacts."""

from __future__ import annotations

import base64
import re

from skep.api.errors import InvalidArgument

_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----([^-]*)-----END \1-----")
_WHITESPACE = re.compile(r"\s|\\[nr]|\ufeff")  # also matches escaped line breaks


def read_der_blocks(text: str, *labels: str) -> list[bytes]:
    """Return the DER content of each PEM block, all of which must have one of the labels.

    Text around the blocks, indentation and any kind of line break are ignored. A whole file in
    base64 is accepted too, whether it is PEM (also in UTF-16, as PowerShell writes it) or DER.
    Errors:  InvalidArgument, which never quotes the text, because it may be a private key.
    """
    expected = f"expected a file that starts with -----BEGIN {labels[0]}-----"
    if "-----BEGIN" not in text:
        content = _decode_base64(text, f"it is not in PEM format: {expected}")
        text = content.replace(b"\0", b"").decode("latin-1")
        if "-----BEGIN" not in text:
            return [content]
    if "PRIVATE KEY-----" in text:
        raise InvalidArgument(f"it contains a private key, which must stay secret: {expected}")
    blocks = _BLOCK.findall(text)
    damaged = "a PEM block is incomplete or damaged: copy the whole file"
    if len(blocks) != text.count("-----BEGIN"):
        raise InvalidArgument(damaged)
    for label, _ in blocks:
        if label not in labels:
            raise InvalidArgument(f"it contains a block of the type {label}: {expected}")
    return [_decode_base64(body, damaged) for _, body in blocks]


def _decode_base64(text: str, problem: str) -> bytes:
    try:
        content = base64.b64decode(_WHITESPACE.sub("", text), validate=True)
    except ValueError:
        raise InvalidArgument(problem) from None
    if not content:
        raise InvalidArgument(problem)
    return content
