"""A tree with every kind of file and metadata that a copy of a volume must keep."""

from __future__ import annotations

import hashlib
import os
import stat
import struct
from pathlib import Path

CAPABILITY = bytes.fromhex("0100000200200000000000000000000000000000")
ODD_NAMES = (b"new\nline", b"\xff\xfe", b"-rf", b"# a*[b]\\ ", "größe".encode(), b"x" * 255)
_ACL_NAMES = ("system.posix_acl_access", "system.posix_acl_default")
_ACL_USER, _NO_ID = 2, 0xFFFFFFFF


def build_acl(uid):
    entries = [
        (1, 7, _NO_ID),
        (_ACL_USER, 5, uid),
        (4, 5, _NO_ID),
        (16, 5, _NO_ID),
        (32, 0, _NO_ID),
    ]
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)


def fill_tree(root: Path, offset=0):
    """Create the files, as a container would whose ids begin at `offset` on the host."""
    (root / "folder/empty").mkdir(parents=True)
    for name in ("plain", "folder/linked", "setuid", "capable", "shared"):
        (root / name).write_text(name)
    for name in map(os.fsdecode, ODD_NAMES):
        (root / name).write_bytes(os.fsencode(name))
        with (root / "folder" / name).open("wb") as sparse:
            sparse.seek(8 << 20)
            sparse.write(b"middle")
            sparse.truncate(16 << 20)
    (root / "zeros").write_bytes(bytes(1 << 20))
    os.link(root / "folder/linked", root / "link")
    (root / "absolute").symlink_to("/etc/passwd")
    (root / "upward").symlink_to("../../nowhere")
    os.mkfifo(root / "fifo")
    os.mknod(root / "socket", stat.S_IFSOCK | 0o600)
    os.mknod(root / "device", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    for number, path in enumerate([root, *sorted(root.rglob("*"))]):
        os.lchown(path, offset + 999 + number, offset + 70 + number)
        os.utime(path, ns=(0, 1_600_000_000_123_456_789 + number), follow_symlinks=False)
    root.chmod(0o2710)
    (root / "setuid").chmod(0o4711)
    os.setxattr(root / "plain", "user.note", b"\0binary" * 20)
    os.setxattr(root / "plain", "user.rsync.%stat", b"100600 0,0 12:34")
    os.setxattr(root, "user.root", b"1")
    os.setxattr(root / "capable", "security.capability", _build_capability(offset))
    os.setxattr(root / "shared", _ACL_NAMES[0], build_acl(offset + 33))
    os.setxattr(root / "folder/empty", _ACL_NAMES[1], build_acl(offset + 34))


def describe_tree(root: Path, offset=0):
    """Return all that a container sees of each file."""
    paths = [root, *sorted(root.rglob("*"))]
    first_links = {}
    return {
        str(path.relative_to(root)): (
            *_describe_file(path, offset),
            first_links.setdefault(path.lstat().st_ino, path.name if path != root else ""),
        )
        for path in paths
    }


def _build_capability(offset):
    return b"\1\0\0\3" + CAPABILITY[4:] + struct.pack("<I", offset) if offset else CAPABILITY


def _describe_file(path, offset):
    info, content = path.lstat(), None
    if stat.S_ISREG(info.st_mode):
        is_sparse = info.st_blocks * 512 < info.st_size / 2
        content = hashlib.sha1(path.read_bytes()).hexdigest(), is_sparse
    elif stat.S_ISLNK(info.st_mode):
        content = os.readlink(path)
    attributes = {
        name: _shift_ids(name, os.getxattr(path, name, follow_symlinks=False), offset)
        for name in os.listxattr(path, follow_symlinks=False)
    }
    owner = info.st_uid - offset, info.st_gid - offset
    return oct(info.st_mode), owner, info.st_mtime_ns, info.st_rdev, content, attributes


def _shift_ids(name, value, offset):
    if name in _ACL_NAMES:
        entries = struct.iter_unpack("<HHI", value[4:])
        return [(tag, mode, id_ - offset * (tag == _ACL_USER)) for tag, mode, id_ in entries]
    return CAPABILITY if value == _build_capability(offset) else value
