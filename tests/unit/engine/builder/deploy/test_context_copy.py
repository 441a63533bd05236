"""The node's copy of a client's directory."""

import hashlib
import stat
from contextlib import closing

import pytest

from engine.builder.deploy.context_copy import ContextCopy
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stack_builds import ContextEntry


def file(path, data, time_ns=10**18):
    return ContextEntry(
        path, stat.S_IFREG | 0o644, len(data), time_ns, hashlib.sha256(data).digest()
    )


def link(path, target):
    return ContextEntry(path, stat.S_IFLNK | 0o777, 0, 0, target)


def sync(directory, entries, contents):
    """Update a copy, and return the paths that it asked for."""
    with closing(ContextCopy(directory, entries)) as copy:
        paths = [entries[index].Path for index in copy.compare()]
        copy.write([chunk for path in paths for chunk in (contents[path], b"")])
        assert copy.is_complete
    return paths


def test_content_decides_and_not_the_time(tmp_path):
    sync(tmp_path, [file(b"a", b"1"), file(b"b", b"1")], {b"a": b"1", b"b": b"1"})

    asked = sync(tmp_path, [file(b"a", b"1", time_ns=5), file(b"b", b"2")], {b"b": b"2"})

    assert asked == [b"b"]
    assert (tmp_path / "files/b").read_bytes() == b"2"


def test_hash_of_a_file_elsewhere_does_not_provide_it(tmp_path):
    sync(tmp_path, [file(b"a", b"1")], {b"a": b"1"})

    assert sync(tmp_path, [file(b"a", b"1"), file(b"b", b"1")], {b"b": b"1"}) == [b"b"]


@pytest.mark.parametrize("sent", [b"3", b"22"])
def test_file_that_changes_during_the_upload_is_refused_and_asked_for_again(tmp_path, sent):
    entries = [file(b"a", b"1"), file(b"b", b"2")]
    with pytest.raises(InvalidArgument, match="b changed while it was sent"):
        sync(tmp_path, entries, {b"a": b"1", b"b": sent})

    assert sync(tmp_path, entries, {b"b": b"2"}) == [b"b"]


def test_crash_during_an_upload_leaves_no_outdated_hash(tmp_path):
    sync(tmp_path, [file(b"a", b"1")], {b"a": b"1"})
    crashed = ContextCopy(tmp_path, [file(b"a", b"2")])
    crashed.compare()
    crashed.write([b"2", b""])

    assert sync(tmp_path, [file(b"a", b"1")], {b"a": b"1"}) == [b"a"]


@pytest.mark.parametrize(
    "entries",
    [
        [file(b"../outside", b"1")],
        [file(b"/outside", b"1")],
        [link(b"a", b".."), file(b"a/outside", b"1")],
        [link(b"a", b"../outside"), file(b"a", b"1")],
        [ContextEntry(b"device", stat.S_IFBLK | 0o666, 0, 0, b"")],
        [link(b"a", b"\0")],
        [file(b"a", b"1", time_ns=2**63)],
    ],
)
def test_invalid_entry_is_refused(tmp_path, entries):
    with pytest.raises(InvalidArgument, match="invalid path in the build context"):
        sync(tmp_path, entries, {})

    assert sorted(path.name for path in tmp_path.iterdir()) == ["files", "hashes"]


def test_directory_replaces_a_link_and_is_not_written_through_it(tmp_path):
    sync(tmp_path, [link(b"a", b"..")], {})
    directory = ContextEntry(b"a", stat.S_IFDIR | 0o755, 0, 0, b"")

    sync(tmp_path, [directory, file(b"a/b", b"1")], {b"a/b": b"1"})

    assert (tmp_path / "files/a/b").read_bytes() == b"1"
    assert not (tmp_path / "b").exists()
