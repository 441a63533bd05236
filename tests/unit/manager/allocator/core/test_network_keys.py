"""The keyring of encrypted networks: three keys, rotated one at a time, with increasing clocks."""

from __future__ import annotations

import pytest

from manager.allocator.core.network_keys import (
    NEVER_NS,
    compute_next_rotation_ns,
    get_keyring,
    is_encrypted,
    rotate_keys,
)
from manager.state.objects.cluster import Cluster
from manager.state.objects.network import Network
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.objects import Driver
from skep.api.types.swarm import SwarmSpec

HOUR_NS = 3600 * 10**9


def secrets(first: int) -> list[bytes]:
    """Return three secrets."""
    return [bytes([first + number]) * 32 for number in range(3)]


def clocks(cluster: Cluster) -> list[int]:
    """Return the clocks of a cluster's keys."""
    return [key.clock for key in get_keyring(cluster)]


def spec_with_rotation(text: str) -> SwarmSpec:
    """Return a spec with a time between rotations."""
    return SwarmSpec(Labels={"skep.overlay.key-rotation": text})


def test_keys_are_removed_without_encrypted_networks() -> None:
    empty = Cluster(id="c")
    with_keys = rotate_keys(empty, 5, secrets(1), is_needed=True)

    assert compute_next_rotation_ns(empty, is_needed=False) == NEVER_NS
    assert compute_next_rotation_ns(with_keys, is_needed=False) == 0
    assert clocks(rotate_keys(with_keys, 6, secrets(4), is_needed=False)) == []


def test_first_encrypted_network_creates_three_keys() -> None:
    """Nodes can then decrypt with the next key from the start."""
    cluster = Cluster(id="c")

    with_keys = rotate_keys(cluster, 5, secrets(1), is_needed=True)

    assert compute_next_rotation_ns(cluster, is_needed=True) == 0
    assert clocks(with_keys) == [3, 2, 1]
    assert len({key.key for key in get_keyring(with_keys)}) == 3


def test_rotation_adds_one_key_and_drops_the_oldest() -> None:
    """The next key becomes the current one, which all nodes can already decrypt with."""
    with_keys = rotate_keys(Cluster(id="c"), 5, secrets(1), is_needed=True)

    rotated = rotate_keys(with_keys, 12 * HOUR_NS, secrets(7), is_needed=True)

    assert compute_next_rotation_ns(with_keys, is_needed=True) == 5 + 12 * HOUR_NS
    assert clocks(rotated) == [4, 3, 2]
    assert get_keyring(rotated)[1:] == get_keyring(with_keys)[:2]
    assert compute_next_rotation_ns(rotated, is_needed=True) == 24 * HOUR_NS


def test_worn_keys_rotate_early() -> None:
    """The rotation still waits until all nodes can have the next key."""
    with_keys = rotate_keys(Cluster(id="c"), 5, secrets(1), is_needed=True)

    assert compute_next_rotation_ns(with_keys, is_needed=True, is_overused=True) == 5 + 60 * 10**9
    assert compute_next_rotation_ns(Cluster(id="c"), is_needed=False, is_overused=True) == NEVER_NS


def test_key_clock_is_never_reused_after_keys_were_removed() -> None:
    with_keys = rotate_keys(Cluster(id="c"), 5, secrets(1), is_needed=True)
    without_keys = rotate_keys(with_keys, 6, secrets(4), is_needed=False)

    assert clocks(rotate_keys(without_keys, 7, secrets(7), is_needed=True)) == [6, 5, 4]


def test_rotation_interval_comes_from_a_swarm_label() -> None:
    """Invalid durations, and those too short for nodes to follow, are rejected."""
    cluster = Cluster(id="c", spec=spec_with_rotation("90s"))
    with_keys = rotate_keys(cluster, 0, secrets(1), is_needed=True)

    assert compute_next_rotation_ns(with_keys, is_needed=True) == 90 * 10**9
    check_labels(spec_with_rotation("6h").Labels, LabelScope.SWARM)
    for text in ("1s", "often", "-5m", "²h", "9999999h", "5"):
        with pytest.raises(InvalidSpec, match="key-rotation"):
            check_labels(spec_with_rotation(text).Labels, LabelScope.SWARM)


def test_repr_hides_keys() -> None:
    """An object may appear in a log line."""
    with_keys = rotate_keys(Cluster(id="c"), 5, [b"s3cret" * 6] * 3, is_needed=True)

    assert "s3cret" not in repr(with_keys.network_keys)


def test_encrypted_option_enables_encryption() -> None:
    """As in Docker, the option's value does not matter."""
    spec = NetworkSpec(
        Name="n", DriverConfiguration=Driver(Name="overlay", Options={"encrypted": ""})
    )

    assert is_encrypted(Network(id="n", spec=spec))
    assert not is_encrypted(Network(id="n"))
