"""Name the IP protocols in the output of nft, which prints numbers if /etc/protocols is missing."""

from __future__ import annotations

from typing import Final

_NAMES: Final = {"6": "tcp", "17": "udp", "132": "sctp"}


def name_protocol(value: object) -> str:
    """Return the name of a protocol that has ports, given its number; any other value as text."""
    return _NAMES.get(str(value), str(value))
