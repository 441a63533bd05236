"""The sync mirrors the client's list, requests only changed files, and stays inside its root."""

from __future__ import annotations

import os
import stat
from collections.abc import Sequence
from pathlib import Path

import pytest

from engine.builder.buildkit.file_modes import to_go_mode
from engine.builder.buildkit.file_sync import DirectorySync, InvalidFileList
from engine.builder.buildkit.send_directory import DirectorySender
from protos.buildkit.files_pb2 import Packet, Stat
from skep.api.errors import InvalidArgument

END = Packet(type=Packet.PACKET_STAT)
FILE = to_go_mode(stat.S_IFREG | 0o644)
DIRECTORY = to_go_mode(stat.S_IFDIR | 0o755)
LINK = to_go_mode(stat.S_IFLNK | 0o777)


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """Return the client's directory, with one file of each type."""
    source = tmp_path / "source"
    (source / "a/b").mkdir(parents=True)
    (source / "a/b/deep").write_text("deep")
    (source / "a-b").write_text("sorts after a/b")
    (source / "empty").touch(0o600)
    (source / "run").write_text("#!")
    (source / "run").chmod(0o4751)
    (source / "link").symlink_to("a/b/deep")
    os.link(source / "run", source / "same")
    os.mkfifo(source / "pipe", 0o640)
    (source / os.fsdecode(b"caf\xe9")).write_text("no UTF-8")
    os.utime(source / "a", (1, 1))
    return source


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    """Return an empty directory for the copy."""
    copy = tmp_path / "copy"
    copy.mkdir()
    return copy


def sync_directory(source: Path, copy: Path) -> list[str]:
    """Sync a directory; return the names of the files that were requested."""
    sender, sync = DirectorySender(os.fsencode(source)), DirectorySync(os.fsencode(copy))
    listing = list(sender.iter_stat_packets())
    replies = sync.process([*listing, END.SerializeToString()])
    packets = [Packet.FromString(reply) for reply in replies]
    sender.requested.extend(packet.ID for packet in packets if packet.type == Packet.PACKET_REQ)
    names = [
        os.fsdecode(Packet.FromString(listing[number]).stat.path) for number in sender.requested
    ]
    sync.process(list(sender.iter_data_packets()))
    assert sync.is_complete
    return names


def describe_entries(root: Path) -> dict[str, tuple[object, ...]]:
    """Return the mode, mtime, link count, content and target of each entry."""
    entries: dict[str, tuple[object, ...]] = {}
    for path in sorted(root.rglob("*")):
        entry = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(entry.st_mode) else b""
        target = os.readlink(path) if path.is_symlink() else ""
        name = str(path.relative_to(root))
        entries[name] = (entry.st_mode, entry.st_mtime_ns, entry.st_nlink, content, target)
    return entries


def send_listing(copy: Path, *entries: Stat) -> None:
    """Send a file list, as a client would."""
    sync = DirectorySync(os.fsencode(copy))
    sync.process([Packet(stat=entry).SerializeToString() for entry in entries])
    sync.process([END.SerializeToString()])


def test_copy_equals_the_source_directory(source: Path, copy: Path) -> None:
    requested = sync_directory(source, copy)

    assert describe_entries(source) == describe_entries(copy)
    assert ["a/b/deep", "a-b", os.fsdecode(b"caf\xe9"), "empty", "run"] == requested


def test_unchanged_files_are_not_requested(source: Path, copy: Path) -> None:
    sync_directory(source, copy)
    before = {path: path.lstat().st_ino for path in copy.rglob("*")}

    assert sync_directory(source, copy) == []
    assert before == {path: path.lstat().st_ino for path in copy.rglob("*")}


def test_directory_ctime_changes_only_with_its_entries(source: Path, copy: Path) -> None:
    """The builder caches the hashes of directories by their ctime."""
    sync_directory(source, copy)
    before = [(copy / name).stat().st_ctime_ns for name in ("a", "a/b")]
    sync_directory(source, copy)
    again = [(copy / name).stat().st_ctime_ns for name in ("a", "a/b")]
    (source / "a/b/deep").chmod(0o600)
    while (copy / "a/b").stat().st_ctime_ns == before[1]:  # the kernel's clock ticks
        sync_directory(source, copy)
        (source / "a/b/deep").chmod(stat.S_IMODE((source / "a/b/deep").stat().st_mode) ^ 0o100)

    assert before == again
    assert before[0] == (copy / "a").stat().st_ctime_ns


def test_only_changed_files_are_transferred(source: Path, copy: Path) -> None:
    sync_directory(source, copy)
    (source / "a/b/deep").write_text("other")
    (source / "a-b").unlink()
    (source / "a-b").mkdir()
    (source / "a-b/new").write_text("new")
    (source / "link").unlink()
    (source / "link").write_text("a file now")
    (source / "pipe").unlink()
    (source / "empty").chmod(0o644)
    (source / "run").unlink()

    requested = sync_directory(source, copy)

    assert describe_entries(source) == describe_entries(copy)
    assert requested == ["a/b/deep", "a-b/new", "empty", "link"]


def test_partially_received_file_is_requested_again(source: Path, copy: Path) -> None:
    sender, sync = DirectorySender(os.fsencode(source)), DirectorySync(os.fsencode(copy))
    sync.process([*sender.iter_stat_packets(), END.SerializeToString()])
    sync.process([Packet(type=Packet.PACKET_DATA, ID=2, data=b"deep").SerializeToString()])
    sync.close()

    assert "a/b/deep" in sync_directory(source, copy)
    assert describe_entries(source) == describe_entries(copy)


@pytest.mark.parametrize(
    "paths",
    [
        [b"/etc/passwd"],
        [b"../up"],
        [b"."],
        [b""],
        [b"a/./b"],
        [b"unlisted/file"],
        [b"b", b"a"],
        [b"a", b"a"],
        [b"with\0zero"],
    ],
)
def test_invalid_path_is_rejected(copy: Path, paths: Sequence[bytes]) -> None:
    with pytest.raises(InvalidFileList):
        send_listing(copy, *(Stat(path=path, mode=FILE) for path in paths))


def test_path_through_a_symlink_is_rejected(copy: Path, tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()

    with pytest.raises(InvalidFileList):
        send_listing(
            copy,
            Stat(path=b"a", mode=LINK, linkname=os.fsencode(outside)),
            Stat(path=b"a/file", mode=DIRECTORY),
        )
    assert list(outside.iterdir()) == []


@pytest.mark.parametrize(
    "target", [b"../secret", b"l/secret", b"d", b"none", b"/", b"d/../../secret"]
)
def test_hard_link_must_point_to_a_listed_file(copy: Path, tmp_path: Path, target: bytes) -> None:
    (tmp_path / "secret").write_text("of the host")

    with pytest.raises((InvalidFileList, InvalidArgument)):
        send_listing(
            copy,
            Stat(path=b"d", mode=DIRECTORY),
            Stat(path=b"l", mode=LINK, linkname=b".."),
            Stat(path=b"x", mode=FILE, linkname=target),
        )


def test_unrequested_content_is_rejected(copy: Path) -> None:
    sync = DirectorySync(os.fsencode(copy))

    with pytest.raises(InvalidArgument, match="not requested"):
        sync.process([Packet(type=Packet.PACKET_DATA, ID=7, data=b"x").SerializeToString()])


def test_client_error_keeps_its_message(copy: Path) -> None:
    sync = DirectorySync(os.fsencode(copy))
    packet = Packet(type=Packet.PACKET_ERR, data=b"permission denied: key").SerializeToString()

    with pytest.raises(InvalidArgument, match="permission denied: key"):
        sync.process([packet])


def test_overlay_xattrs_are_ignored(copy: Path) -> None:
    """Overlayfs marks whiteouts with xattrs: a client must not hide files of an image."""
    entry = Stat(path=b"d", mode=DIRECTORY)
    entry.xattrs["trusted.overlay.opaque"] = b"y"

    send_listing(copy, entry)

    assert "trusted.overlay.opaque" not in os.listxattr(copy / "d")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_copy_belongs_to_the_owner_of_its_root(source: Path, copy: Path) -> None:
    """With userns-remap, that owner is the root user of containers."""
    os.chown(copy, 100_000, 100_001)

    sync_directory(source, copy)

    owners = {(path.lstat().st_uid, path.lstat().st_gid) for path in copy.rglob("*")}
    assert owners == {(100_000, 100_001)}
    assert describe_entries(source) == describe_entries(copy)
