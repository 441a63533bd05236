"""Encode file names in the gRPC metadata of file transfers, which allows only printable ASCII."""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import quote


def encode_headers(name: str, values: Sequence[str]) -> list[tuple[str, str]]:
    """Return one header per value.

    If a value is not printable ASCII, all values are percent-encoded, and the header
    `<name>-encoded` is added to tell the client.
    """
    if all(value.isascii() and value.isprintable() for value in values):
        return [(name, value) for value in values]
    return [(f"{name}-encoded", "1"), *((name, quote(value, safe="")) for value in values)]
