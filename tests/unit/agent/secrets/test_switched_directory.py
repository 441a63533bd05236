"""The directory whose files switch at one moment."""

from __future__ import annotations

import os
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest

from agent.executor.core.task_files import TaskFile
from agent.secrets.switched_directory import SwitchedDirectory

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root to set owners")

TARGETS = ("/run/secrets/key", "/run/secrets/tls/cert", "/var/run/secrets/token", "/etc/app.conf")


def make_files(content: bytes) -> list[TaskFile]:
    return [TaskFile(target, 7, 8, 0o440, content) for target in TARGETS]


@pytest.fixture
def directory(tmp_path: Path) -> SwitchedDirectory:
    directory = SwitchedDirectory(tmp_path, None)
    directory.create(make_files(b"one"))
    return directory


def test_targets_elsewhere_get_a_link_into_the_directory(tmp_path: Path) -> None:
    mounts = SwitchedDirectory(tmp_path, None).create(make_files(b"one"))

    assert [(mount.target, mount.link and os.readlink(mount.link)) for mount in mounts] == [
        ("/run/secrets", ""),
        ("/var/run/secrets", ""),
        ("/etc/app.conf", "/run/secrets/..data/..root/etc/app.conf"),
    ]


def test_switch_keeps_owners_and_modes(directory: SwitchedDirectory, tmp_path: Path) -> None:
    directory.switch(make_files(b"two"))

    for name in ("key", "tls/cert", "token", "..data/..root/etc/app.conf"):
        path = tmp_path / "secrets" / name
        info = path.stat()
        assert path.read_bytes() == b"two"
        assert (info.st_uid, info.st_gid, stat.S_IMODE(info.st_mode)) == (7, 8, 0o440)


def test_only_the_previous_generation_stays(directory: SwitchedDirectory, tmp_path: Path) -> None:
    for content in (b"two", b"three", b"four"):
        directory.switch(make_files(content))

    keys = sorted((tmp_path / "secrets").glob("..[0-9]/key"))
    assert [key.read_bytes() for key in keys] == [b"three", b"four"]


def test_notification_is_due_only_after_a_change(
    directory: SwitchedDirectory, tmp_path: Path
) -> None:
    directory.switch(make_files(b"one"))
    assert directory.find_pending_generation() is None

    directory.switch(make_files(b"two"))
    assert SwitchedDirectory(tmp_path, None).find_pending_generation() == 2

    directory.mark_notified(2)
    assert directory.find_pending_generation() is None


def test_switch_recovers_from_a_half_written_generation(
    directory: SwitchedDirectory, tmp_path: Path
) -> None:
    (tmp_path / "secrets/..2").mkdir()
    (tmp_path / "secrets/..2/key").write_bytes(b"tw")
    (tmp_path / "next").symlink_to("..2")
    assert directory.find_pending_generation() is None

    directory.switch(make_files(b"two"))

    assert (tmp_path / "secrets/key").read_bytes() == b"two"


def test_reader_in_a_tight_loop_sees_whole_files_of_one_generation(tmp_path: Path) -> None:
    size = 100_000
    directory = SwitchedDirectory(tmp_path, None)
    directory.create(make_files(bytes(size)))
    seen = [Event() for _ in range(30)]

    def read() -> None:
        while not seen[-1].is_set():
            generation = (tmp_path / "secrets/..data").resolve()
            key, certificate = ((generation / name).read_bytes() for name in ("key", "tls/cert"))
            by_name = (tmp_path / "secrets/key").read_bytes()
            assert key == certificate == key[:1] * size
            assert by_name == by_name[:1] * size
            seen[key[0]].set()

    with ThreadPoolExecutor(1) as pool:
        reader = pool.submit(read)
        for number, event in enumerate(seen):
            directory.switch(make_files(bytes([number]) * size))
            if not event.wait(30):
                break
        seen[-1].set()
        reader.result()
