"""Unpacking of untrusted layers: valid entries are preserved, and malicious ones refused."""

from __future__ import annotations

import gzip
import hashlib
import os
import stat
import struct
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import zstandard
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from engine.images.adapters.overlayfs import OverlaySnapshotter
from skep.api.errors import InvalidArgument
from tests.integration.node.layers import entry, make_tar, unpack
from tests.support.examples import scaled
from tests.support.waiting import wait_until

PARENT = f"sha256:{'0' * 64}"


@pytest.fixture
def store(tmp_path: Path) -> Iterator[OverlaySnapshotter]:
    """Yield an empty snapshotter."""
    snapshotter = OverlaySnapshotter(tmp_path)
    yield snapshotter
    snapshotter.close()


async def assert_refused(store: OverlaySnapshotter, root: Path, content: bytes) -> str:
    """Assert that a blob is refused and leaves nothing, and return the error message."""
    with pytest.raises(InvalidArgument) as caught:
        await unpack(store, root, content)
    assert [path.name for path in (root / "layers").iterdir() if path.name != "l"] == []
    return caught.value.message


async def test_every_kind_of_entry_keeps_its_attributes(
    store: OverlaySnapshotter, tmp_path: Path
) -> None:
    """The test covers owners, setuid, mtimes, links, devices, FIFOs, long names and xattrs."""
    long = "/".join(["d" * 90] * 3)
    capability = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
    layer_dir, layer = await unpack(store, tmp_path, make_tar(
        entry("d", tarfile.DIRTYPE, mode=0o2751, uid=7, gid=8, mtime=1000),
        (entry("d/f", mode=0o4755, uid=70000, gid=3_000_000, mtime=2000.5,
               pax_headers={"SCHILY.xattr.user.k": "v",
                            "SCHILY.xattr.security.capability": capability}), b"data"),
        entry("d/hard", tarfile.LNKTYPE, linkname="d/f"),
        entry("soft", tarfile.SYMTYPE, linkname="/etc/passwd", uid=5, mtime=3000),
        entry("null", tarfile.CHRTYPE, devmajor=1, devminor=3, mode=0o666),
        entry("disk", tarfile.BLKTYPE, devmajor=8, devminor=0, mode=0o660),
        entry("pipe", tarfile.FIFOTYPE, mode=0o622),
        (entry(f"{long}/x"), b"deep"),
    ))  # fmt: skip

    status = (layer_dir / "d/f").stat()
    directory = (layer_dir / "d").stat()
    assert (status.st_mode & 0o7777, status.st_uid, status.st_gid) == (0o4755, 70000, 3_000_000)
    assert status.st_mtime == 2000.5
    assert status.st_nlink == 2
    assert os.getxattr(layer_dir / "d/f", "user.k") == b"v"
    assert os.getxattr(layer_dir / "d/f", "security.capability") == capability.encode("latin-1")
    assert (directory.st_mode & 0o7777, directory.st_uid, directory.st_mtime) == (0o2751, 7, 1000)
    assert (layer_dir / "soft").readlink() == Path("/etc/passwd")
    assert (layer_dir / "soft").lstat().st_uid == 5
    assert (layer_dir / "null").stat().st_rdev == os.makedev(1, 3)
    assert stat.S_ISBLK((layer_dir / "disk").stat().st_mode)
    assert stat.S_IMODE((layer_dir / "pipe").stat().st_mode) == 0o622
    assert (layer_dir / long / "x").read_bytes() == b"deep"
    assert layer.size == 8


@pytest.mark.parametrize("compress", [gzip.compress, zstandard.compress, bytes])
async def test_diff_id_is_the_digest_of_the_uncompressed_tar(
    store: OverlaySnapshotter, tmp_path: Path, compress: Callable[[bytes], bytes]
) -> None:
    plain = make_tar((entry("f"), b"x" * 3_000_000))

    _, layer = await unpack(store, tmp_path, compress(plain))

    assert layer.diff_id == f"sha256:{hashlib.sha256(plain).hexdigest()}"
    assert layer.size == 3_000_000


async def test_whiteouts_are_converted_to_overlayfs_format(
    store: OverlaySnapshotter, tmp_path: Path
) -> None:
    """Deletions become 0/0 devices, opaque markers become xattrs, and a base layer drops both."""
    content = make_tar(
        entry("d", tarfile.DIRTYPE, mode=0o755), entry("d/.wh.gone"), entry("o/.wh..wh..opq"),
        entry("d/.wh..wh.plnk", tarfile.DIRTYPE),
    )  # fmt: skip

    upper, _ = await unpack(store, tmp_path, content, PARENT)
    base, _ = await unpack(store, tmp_path, content)

    whiteout = (upper / "d/gone").lstat()
    assert stat.S_ISCHR(whiteout.st_mode)
    assert whiteout.st_rdev == 0
    assert os.getxattr(upper / "o", "trusted.overlay.opaque") == b"y"
    assert os.listdir(upper / "d") == ["gone"]
    assert os.listdir(base / "d") == []


async def test_later_entries_replace_earlier_ones(
    store: OverlaySnapshotter, tmp_path: Path
) -> None:
    """Files, directories and symlinks replace each other, and no symlink is followed."""
    layer_dir, _ = await unpack(store, tmp_path, make_tar(
        (entry("a"), b"1"), entry("a", tarfile.DIRTYPE, mode=0o755), (entry("a/in"), b"2"),
        (entry("b/deep/er"), b"3"), (entry("b"), b"4"),
        entry("c", tarfile.DIRTYPE, mode=0o755), (entry("c/x"), b"5"),
        entry("c", tarfile.SYMTYPE, linkname="a"), (entry("c"), b"6"),
    ))  # fmt: skip

    assert (layer_dir / "a/in").read_bytes() == b"2"
    assert (layer_dir / "b").read_bytes() == b"4"
    assert (layer_dir / "c").read_bytes() == b"6"
    assert sorted(os.listdir(layer_dir)) == ["a", "b", "c"]


async def test_symlinks_cannot_escape_the_layer(store: OverlaySnapshotter, tmp_path: Path) -> None:
    """A write through a symlink lands inside the layer, where the container would see it."""
    outside = tmp_path / "outside"
    outside.mkdir()
    up = "/".join([".."] * 20)
    layer_dir, _ = await unpack(store, tmp_path, make_tar(
        entry("tmp", tarfile.DIRTYPE, mode=0o755),
        entry("abs", tarfile.SYMTYPE, linkname=str(outside)),
        entry("rel", tarfile.SYMTYPE, linkname=f"{up}/tmp"),
        (entry("rel/pwned"), b"x"),
        (entry("/etc/absolute"), b"x"),
    ))  # fmt: skip

    assert (layer_dir / "tmp/pwned").read_bytes() == b"x"
    assert (layer_dir / "etc/absolute").read_bytes() == b"x"
    assert os.listdir(outside) == []


HOSTILE: dict[str, tuple[bytes, str]] = {
    "up": (make_tar((entry("../up"), b"x")), "outside of the layer"),
    "up inside": (make_tar((entry("a/../../up"), b"x")), "outside of the layer"),
    "hard link up": (make_tar(entry("h", tarfile.LNKTYPE, linkname="../../etc/shadow")), "outside"),
    "hard link to the host": (
        make_tar(entry("h", tarfile.LNKTYPE, linkname="/etc/shadow")),
        "which is not in the layer",
    ),
    "hard link through a link": (
        make_tar(
            entry("e", tarfile.SYMTYPE, linkname="/etc"),
            entry("h", tarfile.LNKTYPE, linkname="e/shadow"),
        ),
        "which is not in the layer",
    ),
    "hard link to a directory": (
        make_tar(entry("d", tarfile.DIRTYPE), entry("h", tarfile.LNKTYPE, linkname="d")),
        "is a directory",
    ),
    "through a dead link": (
        make_tar(
            entry("l", tarfile.SYMTYPE, linkname=f"/{tempfile.gettempdir()}/skep-x"),
            (entry("l/x"), b"x"),
        ),
        "",
    ),
    "through a file": (make_tar((entry("f"), b"x"), (entry("f/g"), b"x")), ""),
    "whiteout of ..": (make_tar(entry("a/.wh..."), pax=False), "invalid whiteout name"),
    "whiteout of .": (make_tar(entry("a/.wh..")), "invalid whiteout name"),
    "loop": (
        make_tar(
            entry("a", tarfile.SYMTYPE, linkname="b"),
            entry("b", tarfile.SYMTYPE, linkname="a"),
            (entry("a/x"), b"x"),
        ),
        "",
    ),
    "name too long": (make_tar((entry("n" * 300), b"x")), "too long"),
    "negative size": (
        make_tar((entry("f", pax_headers={"size": "-5"}), b"x")),
        "negative size",
    ),
    "huge size": (make_tar((entry("f", pax_headers={"size": "9" * 18}), b"x")), "unexpected end"),
    "not a number": (
        make_tar((entry("f", pax_headers={"uid": "9" * 100_000}), b"x")),
        "not a number",
    ),
    "owner out of range": (
        make_tar((entry("f", pax_headers={"uid": "4294967295"}), b"x")),
        "owner",
    ),
    "device out of range": (
        make_tar(entry("d", tarfile.CHRTYPE, devmajor=1 << 20)),
        "out of range",
    ),
    "xattr bomb": (
        make_tar((entry("f", pax_headers={"SCHILY.xattr.user.x": "x" * 70_000}), b"x")),
        "attribute",
    ),
    "extension bomb": (
        make_tar((entry("f", pax_headers={"comment": "x" * (2 << 20)}), b"x")),
        "extension header",
    ),
    "cut": (make_tar((entry("f"), b"x" * 5000))[:2000], "unexpected end"),
    "damaged": (make_tar((entry("f"), b"x"))[1:] + b"\0", "invalid tar header"),
    "damaged gzip": (gzip.compress(make_tar((entry("f"), os.urandom(5000))))[:-600], "gzip"),
    "damaged zstd": (zstandard.compress(b"x" * 5000)[:8] + b"\xff" * 20, ""),
    "unknown kind": (make_tar(entry("f", b"Z")), "unknown kind"),
    "huge file": (
        make_tar(
            (
                entry("f", pax_headers={"GNU.sparse.map": "0,1", "GNU.sparse.size": str(1 << 62)}),
                b"x",
            )
        ),
        "too large",
    ),
}


@pytest.mark.parametrize(("content", "message"), HOSTILE.values(), ids=HOSTILE.keys())
async def test_hostile_layer_is_refused_and_leaves_nothing(
    store: OverlaySnapshotter, tmp_path: Path, content: bytes, message: str
) -> None:
    """Each attack gets a specific error message."""
    assert message.lower() in (await assert_refused(store, tmp_path, content)).lower()


async def test_overlayfs_xattrs_are_dropped(store: OverlaySnapshotter, tmp_path: Path) -> None:
    """A layer cannot redirect a directory into another layer."""
    headers = {"SCHILY.xattr.trusted.overlay.redirect": "/etc"}
    layer_dir, _ = await unpack(
        store, tmp_path, make_tar(entry("d", tarfile.DIRTYPE, pax_headers=headers))
    )

    assert os.listxattr(layer_dir / "d") == []


async def test_sparse_file_takes_no_space(store: OverlaySnapshotter, tmp_path: Path) -> None:
    """The file is a terabyte of holes, described by a PAX 0.1 sparse map."""
    size = 1 << 40
    headers = {"GNU.sparse.map": f"0,3,{size - 3},3", "GNU.sparse.size": str(size)}
    layer_dir, _ = await unpack(
        store, tmp_path, make_tar((entry("f", pax_headers=headers), b"abcxyz"))
    )

    status = (layer_dir / "f").stat()
    assert (status.st_size, status.st_blocks < 100) == (size, True)
    with (layer_dir / "f").open("rb") as file:
        file.seek(size - 3)
        assert file.read() == b"xyz"


def _run_tar(command: str) -> None:
    subprocess.run(command.split(), check=True)


async def test_gnu_tar_sparse_files_and_long_names_are_read(
    store: OverlaySnapshotter, tmp_path: Path
) -> None:
    """GNU tar itself writes the archives, including entries of type S."""
    source = tmp_path / "source"
    source.mkdir()
    with (source / ("s" * 150)).open("wb") as file:
        for offset in range(0, 20 << 20, 1 << 20):
            file.seek(offset)
            file.write(struct.pack("Q", offset))
    for tar_format in ("gnu", "pax"):
        archive = tmp_path / f"{tar_format}.tar"
        options = f"--sparse --format={tar_format} --hole-detection=seek"
        _run_tar(f"tar -C {source} {options} -cf {archive} .")

        layer_dir, _ = await unpack(store, tmp_path, archive.read_bytes())

        assert (layer_dir / ("s" * 150)).read_bytes() == (source / ("s" * 150)).read_bytes()


NAMES = st.lists(
    st.sampled_from(["..", ".", "a", "b", "l", "etc", "", "/", ".wh.a", ".wh..wh..opq", "\u00fc"]),
    min_size=1, max_size=6,
).map("/".join)  # fmt: skip
KINDS = st.sampled_from(
    [tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE, tarfile.FIFOTYPE]
)
OUTSIDE = "/tmp/skep-canary"
MEMBERS = st.lists(
    st.tuples(
        NAMES, KINDS, st.one_of(NAMES, st.just(OUTSIDE), st.just("/")), st.binary(max_size=9)
    ),
    max_size=12,
)


@settings(max_examples=scaled(30), suppress_health_check=list(HealthCheck))
@given(members=MEMBERS, parent=st.sampled_from([None, PARENT]))
async def test_no_generated_tar_escapes_the_layer(
    members: list[tuple[str, bytes, str, bytes]], parent: str | None
) -> None:
    """Whether the tar is unpacked or refused, a canary file next to the layer is unchanged."""
    with tempfile.TemporaryDirectory(prefix="skep-canary-") as directory:
        root = Path(directory)
        (root / "canary").write_bytes(b"alive")
        content = make_tar(*[
            (entry(name, kind, linkname=link.replace(OUTSIDE, directory)),
             data if kind == tarfile.REGTYPE else b"")
            for name, kind, link, data in members
        ])  # fmt: skip
        store = OverlaySnapshotter(root)
        try:
            await unpack(store, root, content, parent)
        except InvalidArgument:
            assert [p.name for p in (root / "layers").iterdir() if p.name != "l"] == []
        finally:
            # Refused layers are deleted in the background, which must finish before the directory
            # is removed.
            wait_until(lambda: not os.listdir(root / "trash"), "the trash to be empty")
            store.close()

        expected = {"canary", "layers", "roots", "trash", hashlib.sha256(content).hexdigest()}
        assert (root / "canary").read_bytes() == b"alive"
        assert set(os.listdir(root)) == expected
