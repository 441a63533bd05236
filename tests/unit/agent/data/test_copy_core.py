"""Listings, rsync's errors, and its tuning."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.data.copy.core.listing import collect_settled_stamps, parse_listing, select_stale
from agent.data.copy.core.rsync import find_error
from agent.data.copy.core.tuning import choose_block_bytes, split_evenly
from skep.api.errors import Internal, NoSpaceLeft, Unavailable


def record(path, ctime=10, size=1):
    return b"f 644 0 0 5 %d 8 1 7 5.0 %d.5 %s\0" % (size, ctime, path)


@given(st.lists(st.binary().map(lambda path: path.replace(b"\0", b""))), st.integers(0, 200))
def test_any_path_survives_any_split_of_a_listing(paths, split):
    listing = b"".join(map(record, paths))

    assert [entry.path for entry in parse_listing([listing[:split], listing[split:]])] == paths


@pytest.mark.parametrize("listing", [record(b"a")[:-1], b"f 644\0", b"x" * 100_000])
def test_malformed_listing_is_refused(listing):
    with pytest.raises(ValueError, match=r"incomplete|unpack|too long"):
        list(parse_listing([listing]))


def test_file_is_stale_if_it_has_changed_or_was_not_settled():
    before = [record(b"quiet"), record(b"changed"), record(b"recent", ctime=20)]
    after = [record(b"quiet"), record(b"changed", ctime=11), before[2], record(b"new")]

    stamps = collect_settled_stamps(parse_listing(before), settled_before_s=20)

    stale = select_stale(parse_listing(after), stamps)
    assert [entry.path for entry in stale] == [b"changed", b"recent", b"new"]


@pytest.mark.parametrize(
    ("exit_code", "stderr", "live", "final"),
    [
        (24, 'file has vanished: "/a"', type(None), Internal),
        (23, 'rsync: [sender] opendir "a" failed: Not a directory (20)', type(None), Internal),
        (
            23,
            "rsync: [receiver] lsetxattr failed: Operation not supported (95)",
            Internal,
            Internal,
        ),
        (11, "rsync: write failed: No space left on device (28)", NoSpaceLeft, NoSpaceLeft),
        (12, "rsync: connection unexpectedly closed", Unavailable, Unavailable),
        (125, "cannot run rsync in a sandbox: this needs Linux 5.10", Internal, Internal),
    ],
)
def test_only_a_live_pass_tolerates_files_that_change(exit_code, stderr, live, final):
    errors = [find_error(exit_code, stderr, is_live=is_live) for is_live in (True, False)]

    assert list(map(type, errors)) == [live, final]


def test_blocks_grow_only_for_very_large_files():
    assert [choose_block_bytes(gib << 30) >> 10 for gib in (0, 8, 9, 9999)] == [8, 8, 16, 128]


def test_files_are_split_into_groups_of_similar_size():
    entries = parse_listing(record(b"a", size=size) for size in (3, 10, 7))

    assert [[e.size_bytes for e in group] for group in split_evenly(entries, 2)] == [[10], [7, 3]]
