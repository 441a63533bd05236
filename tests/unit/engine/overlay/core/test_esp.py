"""IPsec associations: each node derives the keys that its peer uses."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from engine.overlay.core.esp import (
    XfrmConfig,
    XfrmConfigChange,
    derive_associations,
    diff_associations,
    encryption_filter_script,
    select_sending_key,
)
from skep.api.types.networking.overlay import OverlayKey

A, B, C = "198.51.100.1", "198.51.100.2", "198.51.100.3"
KEYS = [OverlayKey(clock, bytes([clock]) * 32) for clock in range(1, 9)]


def node(own: str, *peers: str, keys: list[OverlayKey] | None = None) -> XfrmConfig:
    """Return a node's associations with its peers."""
    return derive_associations(
        [(own, peer, 4789) for peer in peers], KEYS[:3] if keys is None else keys
    )


def can_decrypt(receiver: XfrmConfig, sender: XfrmConfig, source: str, target: str) -> bool:
    """Return whether the receiver has the state that the sender uses."""
    spi = sender.policies[source, target, 4789]
    key = source, target, spi
    return receiver.states.get(key) == sender.states[key]


def apply_change(present: XfrmConfig, change: XfrmConfigChange) -> XfrmConfig:
    """Return the associations after a change."""
    states, policies = dict(present.states), dict(present.policies)
    states.update(change.states)
    policies.update(change.policies)
    for path in change.removed_policies:
        del policies[path]
    for key in change.removed_states:
        del states[key]
    return XfrmConfig(states, policies)


def test_two_nodes_derive_matching_associations() -> None:
    """They need no key exchange."""
    first, other = node(A, B, C), node(B, A)

    assert can_decrypt(other, first, A, B)
    assert can_decrypt(first, other, B, A)


def test_nodes_one_key_rotation_apart_can_communicate() -> None:
    """A rotation loses no packets, whichever node gets it first."""
    before, after = KEYS[0:3], KEYS[1:4]

    for mine, theirs in ((before, after), (after, before)):
        assert can_decrypt(node(B, A, keys=theirs), node(A, B, keys=mine), A, B)


def test_each_direction_of_each_pair_has_its_own_key() -> None:
    """With a shared key, two counters would repeat a GCM nonce."""
    sent = [node(A, B, C), node(B, A, C), node(C, A, B)]

    keys = [
        sender.states[(*path[:2], spi)] for sender in sent for path, spi in sender.policies.items()
    ]

    assert len(set(keys)) == len(keys) == 6
    assert all(len(key) == 36 for key in keys)


def test_node_sends_with_second_newest_key_and_receives_with_all() -> None:
    states = node(A, B).states

    assert len([key for key in states if key[0] == A]) == 1
    assert len([key for key in states if key[0] == B]) == 3
    assert select_sending_key(KEYS[2::-1]).clock == 2


def test_no_associations_without_keys_to_self_or_across_families() -> None:
    assert node(A, B, keys=[]) == XfrmConfig()
    assert node(A, A, "2001:db8::2") == XfrmConfig()


@given(
    st.lists(
        st.tuples(st.sets(st.sampled_from([B, C, "198.51.100.4"])), st.integers(0, 5)), max_size=6
    )
)
def test_difference_converges_from_any_state(steps: list[tuple[set[str], int]]) -> None:
    kernel = XfrmConfig()

    for peers, first in steps:
        desired = node(A, *peers, keys=KEYS[first : first + 3])
        kernel = apply_change(kernel, diff_associations(kernel, desired))
        assert kernel == desired

    assert not diff_associations(kernel, kernel)


def test_rotation_keeps_states_that_are_still_in_use() -> None:
    """Packets in transit can still be decrypted."""
    before, after = node(A, B, keys=KEYS[0:3]), node(A, B, keys=KEYS[1:4])

    change = diff_associations(before, after)

    assert len(change.states) == 2
    assert list(change.policies) == [(A, B, 4789)]
    assert len(change.removed_states) == 2
    assert change.removed_policies == ()


def test_guard_table_is_replaced_in_one_transaction() -> None:
    text = encryption_filter_script("t", [4098, 4097], [4789])

    assert text.startswith("add table inet t\ndelete table inet t\ntable inet t {")
    assert "elements = { 4097, 4098 }" in text


def test_keys_do_not_appear_in_repr() -> None:
    """The objects may end up in a log line."""
    secret = OverlayKey(1, b"s3cret" * 6)
    associations = node(A, B, keys=[secret])

    for text in (
        repr(secret),
        repr(associations),
        repr(diff_associations(XfrmConfig(), associations)),
    ):
        assert "s3cret" not in text
        assert repr(next(iter(associations.states.values())))[2:-1] not in text
