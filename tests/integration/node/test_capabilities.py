"""Capabilities of real processes, together with users and no-new-privileges, as in dockerd."""

from __future__ import annotations

import io
import struct
import tarfile

import pytest

from tests.integration.node.images import BUSYBOX
from tests.integration.node.node import Node

NET_RAW = 1 << 13
DEFAULT = 0xA80425FB
NO_NEW_PRIVILEGES = ("--security-opt", "no-new-privileges")
SHOW_SETS = ("^Cap", "/proc/self/status")


def _parse_sets(status: str) -> list[int]:
    """Return the inheritable, permitted, effective, bounding and ambient set."""
    return [int(line.split()[1], 16) for line in status.splitlines()]


def _grep_with_net_raw() -> bytes:
    """Return a tar of a grep that has the file capability cap_net_raw=ep."""
    content, archive = BUSYBOX.read_bytes(), io.BytesIO()
    entry = tarfile.TarInfo("grep")
    entry.size, entry.mode = len(content), 0o755
    attribute = struct.pack("<5I", 0x02000001, NET_RAW, 0, 0, 0).decode()
    entry.pax_headers = {"SCHILY.xattr.security.capability": attribute}
    with tarfile.open(fileobj=archive, mode="w", format=tarfile.PAX_FORMAT) as tar:
        tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()


def test_file_capabilities_work_under_no_new_privileges(daemon: Node) -> None:
    options = ("--name", "web", "-u", "www", *NO_NEW_PRIVILEGES)
    daemon.docker("create", *options, "busybox", "sleep", "1000")
    daemon.docker("create", "--name", "once", *options[2:], "busybox", "/grep", *SHOW_SETS)
    for name in ("web", "once"):
        daemon.docker("cp", "-", f"{name}:/", stdin=_grep_with_net_raw())
    daemon.docker("start", "web")

    first = daemon.docker("start", "-a", "once").stdout
    executed = daemon.docker("exec", "web", "/grep", *SHOW_SETS).stdout
    plain = daemon.docker("exec", "web", "/bin/grep", *SHOW_SETS).stdout

    assert _parse_sets(first) == _parse_sets(executed) == [0, NET_RAW, NET_RAW, DEFAULT, 0]
    assert _parse_sets(plain) == [0, 0, 0, DEFAULT, 0]


@pytest.mark.parametrize(
    ("options", "sets"),
    [
        ("-u www --cap-add net_raw --cap-drop all", [0, 0, 0, NET_RAW, 0]),
        ("--cap-add NET_RAW --cap-drop NET_RAW", [0, DEFAULT, DEFAULT, DEFAULT, 0]),
    ],
)
def test_added_capability_wins_over_a_dropped_one(
    daemon: Node, options: str, sets: list[int]
) -> None:
    result = daemon.docker("run", "--rm", *options.split(), "busybox", "grep", *SHOW_SETS)

    assert _parse_sets(result.stdout) == sets
