"""A copy becomes what the client lists, asks for what changed alone, and stays inside of itself."""

from __future__ import annotations

import os
import stat
from collections.abc import Sequence
from pathlib import Path

import pytest

from api.errors import InvalidArgument
from engine.builder.buildkit.file_modes import to_go
from engine.builder.buildkit.file_sync import BadListing, FolderSync
from engine.builder.buildkit.send_directory import DirectorySender
from protos.buildkit.files_pb2 import Packet, Stat

END = Packet(type=Packet.PACKET_STAT)
FILE = to_go(stat.S_IFREG | 0o644)
DIRECTORY = to_go(stat.S_IFDIR | 0o755)
LINK = to_go(stat.S_IFLNK | 0o777)


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """Return the client's folder, with a little of everything."""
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


def bring(source: Path, copy: Path) -> list[str]:
    """Transfer a folder; return the names of the files that were asked for."""
    folder, sync = DirectorySender(os.fsencode(source)), FolderSync(os.fsencode(copy))
    listed = list(folder.entries())
    answers = sync.take([*listed, END.SerializeToString()])
    asked = [Packet.FromString(answer) for answer in answers]
    folder.asked.extend(packet.ID for packet in asked if packet.type == Packet.PACKET_REQ)
    names = [os.fsdecode(Packet.FromString(listed[number]).stat.path) for number in folder.asked]
    sync.take(list(folder.contents()))
    assert sync.is_complete
    return names


def look(root: Path) -> dict[str, tuple[object, ...]]:
    """Return what matters of each entry."""
    found: dict[str, tuple[object, ...]] = {}
    for path in sorted(root.rglob("*")):
        entry = path.lstat()
        content = path.read_bytes() if stat.S_ISREG(entry.st_mode) else b""
        target = os.readlink(path) if path.is_symlink() else ""
        name = str(path.relative_to(root))
        found[name] = (entry.st_mode, entry.st_mtime_ns, entry.st_nlink, content, target)
    return found


def take(copy: Path, *entries: Stat) -> None:
    """List entries as a client would."""
    sync = FolderSync(os.fsencode(copy))
    sync.take([Packet(stat=entry).SerializeToString() for entry in entries])
    sync.take([END.SerializeToString()])


def test_copy_is_what_the_client_has(source: Path, copy: Path) -> None:
    asked = bring(source, copy)

    assert look(source) == look(copy)
    assert ["a/b/deep", "a-b", os.fsdecode(b"caf\xe9"), "empty", "run"] == asked


def test_unchanged_folder_is_not_asked_for(source: Path, copy: Path) -> None:
    bring(source, copy)
    before = {path: path.lstat().st_ino for path in copy.rglob("*")}

    assert [] == bring(source, copy)
    assert before == {path: path.lstat().st_ino for path in copy.rglob("*")}


def test_directory_is_touched_only_when_something_in_it_changed(source: Path, copy: Path) -> None:
    """The builder keeps digests of directories by their time of change."""
    bring(source, copy)
    before = [(copy / name).stat().st_ctime_ns for name in ("a", "a/b")]
    bring(source, copy)
    again = [(copy / name).stat().st_ctime_ns for name in ("a", "a/b")]
    (source / "a/b/deep").chmod(0o600)
    while (copy / "a/b").stat().st_ctime_ns == before[1]:  # the kernel's clock ticks
        bring(source, copy)
        (source / "a/b/deep").chmod(stat.S_IMODE((source / "a/b/deep").stat().st_mode) ^ 0o100)

    assert before == again
    assert before[0] == (copy / "a").stat().st_ctime_ns


def test_changes_are_brought_and_nothing_else(source: Path, copy: Path) -> None:
    bring(source, copy)
    (source / "a/b/deep").write_text("other")
    (source / "a-b").unlink()
    (source / "a-b").mkdir()
    (source / "a-b/new").write_text("new")
    (source / "link").unlink()
    (source / "link").write_text("a file now")
    (source / "pipe").unlink()
    (source / "empty").chmod(0o644)
    (source / "run").unlink()

    asked = bring(source, copy)

    assert look(source) == look(copy)
    assert ["a/b/deep", "a-b/new", "empty", "link"] == asked


def test_half_received_file_is_asked_for_again(source: Path, copy: Path) -> None:
    folder, sync = DirectorySender(os.fsencode(source)), FolderSync(os.fsencode(copy))
    sync.take([*folder.entries(), END.SerializeToString()])
    sync.take([Packet(type=Packet.PACKET_DATA, ID=2, data=b"deep").SerializeToString()])
    sync.close()

    assert "a/b/deep" in bring(source, copy)
    assert look(source) == look(copy)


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
def test_bad_path_is_refused(copy: Path, paths: Sequence[bytes]) -> None:
    with pytest.raises(BadListing):
        take(copy, *(Stat(path=path, mode=FILE) for path in paths))


def test_no_path_leads_through_a_link(copy: Path, tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()

    with pytest.raises(BadListing):
        take(
            copy,
            Stat(path=b"a", mode=LINK, linkname=os.fsencode(outside)),
            Stat(path=b"a/file", mode=DIRECTORY),
        )
    assert [] == list(outside.iterdir())


@pytest.mark.parametrize(
    "target", [b"../secret", b"l/secret", b"d", b"none", b"/", b"d/../../secret"]
)
def test_hard_link_leads_to_a_listed_file_alone(copy: Path, tmp_path: Path, target: bytes) -> None:
    (tmp_path / "secret").write_text("of the host")

    with pytest.raises((BadListing, InvalidArgument)):
        take(
            copy,
            Stat(path=b"d", mode=DIRECTORY),
            Stat(path=b"l", mode=LINK, linkname=b".."),
            Stat(path=b"x", mode=FILE, linkname=target),
        )


def test_content_that_was_not_asked_for_is_refused(copy: Path) -> None:
    sync = FolderSync(os.fsencode(copy))

    with pytest.raises(InvalidArgument, match="not asked for"):
        sync.take([Packet(type=Packet.PACKET_DATA, ID=7, data=b"x").SerializeToString()])


def test_error_of_the_client_is_told_in_its_words(copy: Path) -> None:
    sync = FolderSync(os.fsencode(copy))
    packet = Packet(type=Packet.PACKET_ERR, data=b"permission denied: key").SerializeToString()

    with pytest.raises(InvalidArgument, match="permission denied: key"):
        sync.take([packet])


def test_attributes_of_overlays_are_not_taken_over(copy: Path) -> None:
    """A layer's whiteouts are such attributes: a client must not hide files of an image."""
    entry = Stat(path=b"d", mode=DIRECTORY)
    entry.xattrs["trusted.overlay.opaque"] = b"y"

    take(copy, entry)

    assert "trusted.overlay.opaque" not in os.listxattr(copy / "d")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_copy_belongs_to_the_owner_of_its_root(source: Path, copy: Path) -> None:
    """With remapped users that is the root user of containers, to whom builds show it."""
    os.chown(copy, 100_000, 100_001)

    bring(source, copy)

    owners = {(path.lstat().st_uid, path.lstat().st_gid) for path in copy.rglob("*")}
    assert {(100_000, 100_001)} == owners
    assert look(source) == look(copy)
