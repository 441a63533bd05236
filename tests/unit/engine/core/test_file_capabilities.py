"""Convert file capabilities to and from a user namespace."""

from __future__ import annotations

import struct

import pytest

from engine.core.file_capabilities import capability_to_container, capability_to_host

EVERYWHERE = struct.pack("<5I", 0x02000001, 128, 0, 3, 0)


def test_capabilities_round_trip_between_revisions_2_and_3() -> None:
    """Source: capabilities(7)."""
    owned = capability_to_host(EVERYWHERE, 100_000)

    assert struct.pack("<6I", 0x03000001, 128, 0, 3, 0, 100_000) == owned
    assert capability_to_container(owned, 100_000) == EVERYWHERE


@pytest.mark.parametrize("value", [b"", b"short", bytes(20), bytes(24)])
def test_unrecognized_value_is_unchanged(value: bytes) -> None:
    assert value == capability_to_host(value, 100_000)
    assert value == capability_to_container(value, 100_000)


def test_capabilities_of_another_root_are_unchanged() -> None:
    owned = capability_to_host(EVERYWHERE, 5)

    assert owned == capability_to_container(owned, 100_000)
