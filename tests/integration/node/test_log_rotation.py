"""Log rotation of real containers keeps the size limits and loses no line."""

from __future__ import annotations

import os
import subprocess
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from engine.logs.adapters.log_rotator import DiskLogRotator
from skep.api.errors import Internal
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

_ENDLESS = "i=0; while true; do i=$((i+1)); echo line $i; [ $((i % 20)) = 0 ] && usleep 1000; done"


def _run(node: Node, name: str, script: str, **options: str) -> Path:
    """Start a container that writes numbered lines; return its log's path."""
    flags = [flag for key, value in options.items() for flag in ("--log-opt", f"{key}={value}")]
    flags = [flag.replace("max_", "max-") for flag in flags]
    node.docker("run", "-d", "--name", name, *flags, "busybox", "sh", "-c", script)
    return Path(str(node.inspect(name)["LogPath"]))


def _writer_script(lines: int) -> str:
    return f"i=0; while [ $i -lt {lines} ]; do i=$((i+1)); echo line $i; done"


def _rotated_suffixes(path: Path) -> list[str]:
    return sorted(
        file.name.removeprefix(f"{path.name}.") for file in path.parent.glob(f"{path.name}.*")
    )


def _has_rotated(path: Path, count: int) -> bool:
    return len(_rotated_suffixes(path)) >= count


def _numbered_lines(lines: int) -> list[str]:
    return [f"line {number}" for number in range(1, lines + 1)]


def test_no_line_is_lost_or_duplicated_at_full_speed(daemon: Node) -> None:
    """The monitor keeps writing while its log file is renamed."""
    path = _run(daemon, "rot-all", _writer_script(40_000), max_size="100k", max_file="1000")

    daemon.docker("wait", "rot-all")

    assert len(_rotated_suffixes(path)) >= 3
    assert daemon.docker("logs", "rot-all").stdout.splitlines() == _numbered_lines(40_000)


def test_follower_reads_through_rotations(daemon: Node) -> None:
    """The follower gets every line, even while rotated files are being compressed."""
    _run(
        daemon,
        "rot-follow",
        _writer_script(40_000),
        max_size="100k",
        max_file="1000",
        compress="true",
    )

    followed = daemon.docker("logs", "-f", "rot-follow").stdout.splitlines()

    assert followed == _numbered_lines(40_000)


def test_max_file_limits_the_number_of_files(daemon: Node) -> None:
    """The count includes the current file, and the newest lines are kept."""
    path = _run(daemon, "rot-few", _ENDLESS, max_size="50k", max_file="3")

    def first_line() -> str:
        return next(iter(daemon.docker("logs", "rot-few").stdout.splitlines()), "line 1")

    wait_until(lambda: first_line() != "line 1", "the oldest lines to be deleted", 60)
    daemon.docker("kill", "rot-few")

    wait_until(lambda: _rotated_suffixes(path) == ["1", "2"], "old log files to be deleted")
    lines = daemon.docker("logs", "rot-few").stdout.splitlines()
    last = int(lines[-1].removeprefix("line "))
    assert lines == _numbered_lines(last)[-len(lines) :]
    assert len(lines) < last


def test_tail_reads_into_compressed_files(daemon: Node) -> None:
    path = _run(
        daemon, "rot-tail", _writer_script(30_000), max_size="100k", max_file="100", compress="true"
    )
    daemon.docker("wait", "rot-tail")

    tail = daemon.docker("logs", "--tail", "10000", "rot-tail").stdout.splitlines()

    assert tail == _numbered_lines(30_000)[-10_000:]
    assert any(name.endswith(".gz") for name in _rotated_suffixes(path))


def test_local_driver_works_without_options(daemon: Node) -> None:
    daemon.docker("run", "--name", "rot-local", "--log-driver", "local", "busybox", "echo", "hi")

    assert daemon.docker("logs", "rot-local").stdout == "hi\n"


def test_crash_during_rotation_loses_nothing(killable_daemon: Node) -> None:
    """The daemon is killed repeatedly while a container writes continuously."""
    node = killable_daemon
    path = _run(node, "rot-crash", _ENDLESS, max_size="50k", max_file="10000", compress="true")
    for _ in range(2):
        rotations = len(_rotated_suffixes(path)) + 2
        wait_until(partial(_has_rotated, path, rotations), "rotations")
        node.kill()
        node.start()

    node.docker("kill", "rot-crash")

    lines = node.docker("logs", "rot-crash").stdout.splitlines()
    assert lines[:-1] == _numbered_lines(len(lines) - 1)


def test_rotation_interrupted_after_the_rename_is_completed(killable_daemon: Node) -> None:
    """The next daemon makes the monitor reopen its log."""
    node = killable_daemon
    script = "echo before; while [ ! -e /go ]; do sleep 0.05; done; echo after; sleep 60"
    options = ["--log-opt", "max-size=1m", "--log-opt", "max-file=3"]
    node.docker("run", "-d", "--name", "rot-cut", *options, "busybox", "sh", "-c", script)
    path = Path(str(node.inspect("rot-cut")["LogPath"]))
    node.kill()
    path.with_name(f"{path.name}.tmp").touch()
    path.rename(path.with_name(f"{path.name}.1"))

    node.start()

    wait_until(path.exists, "a new log")
    node.docker("exec", "rot-cut", "touch", "/go")
    wait_until(lambda: path.stat().st_size > 0, "the new log to be written")
    assert node.docker("logs", "rot-cut").stdout == "before\nafter\n"


def test_invalid_log_options_are_refused_at_create(daemon: Node) -> None:
    """The messages are Docker's."""
    refused = {
        "foo=1": "unknown log opt 'foo' for json-file log driver",
        "max-size=abc": "failed to initialize logging driver: invalid size: 'abc'",
        "max-file=0": "failed to initialize logging driver: max-file cannot be less than 1",
        "tag={{.Foo}}": "can't evaluate field Foo",
    }

    for option, message in refused.items():
        result = daemon.docker("create", "--log-opt", option, "busybox", check=False)
        assert message in result.stderr


def test_tag_template_reads_labels_and_a_service_only_label_warns(daemon: Node) -> None:
    created = daemon.docker(
        "run", "--name", "rot-labels", "--label", "site=north", "--label", "skep.depends_on=db",
        "--log-opt", "tag={{upper .ContainerLabels.site}}", "busybox", "echo", "hi",
    )  # fmt: skip

    assert 'label "skep.depends_on" has no effect' in created.stderr
    assert daemon.docker("logs", "--details", "rot-labels").stdout == "tag=NORTH hi\n"


def test_logs_details_show_the_tag_and_the_selected_labels(daemon: Node) -> None:
    daemon.docker(
        "run", "--name", "rot-tag", "--label", "tier=web", "--log-opt", "labels=tier",
        "--log-opt", "tag={{.Name}}/{{.ImageName}}", "busybox", "echo", "hi",
    )  # fmt: skip

    output = daemon.docker("logs", "--details", "rot-tag").stdout

    assert output == "tag=rot-tag%2Fbusybox,tier=web hi\n"


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """Return a file system of 256 KiB."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k", "rot", tmp_path], check=True)
    yield tmp_path
    subprocess.run(["umount", tmp_path], check=True)


async def test_full_disk_stops_compression_and_loses_nothing(small_disk: Path) -> None:
    """The uncompressed file stays, and the partial gzip file is deleted."""
    rotator = DiskLogRotator(threading.Lock())
    path = small_disk / "x.log"
    text = os.urandom(200_000)

    try:
        path.write_bytes(text)
        await rotator.rotate(path)
        path.with_name("x.log.tmp").rename(path)
        with pytest.raises(Internal, match="No space left on device"):
            await rotator.prune(path, 3, compress=True)

        assert path.with_name("x.log.1").read_bytes() == text
        assert _rotated_suffixes(path) == ["1"]
    finally:
        rotator.close()
