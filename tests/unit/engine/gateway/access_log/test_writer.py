"""The access log's limit on disk, and its losses."""

import errno
import os

from engine.gateway.access_log.core.records import LogRecord
from engine.gateway.access_log.writer import AccessLogWriter
from tests.unit.engine.gateway.access_log.harness import read_all

LIMIT = 64 << 10


def measure(directory):
    return sum(path.stat().st_size for path in directory.iterdir())


def test_log_stays_within_its_limit_and_ordinary_requests_displace_no_error(tmp_path):
    writer = AccessLogWriter(tmp_path, LIMIT)
    writer.append([LogRecord(1, status=502)])

    for size in (1, 5000, 3, 700):
        writer.append([LogRecord(2, status=200, path=f"/{n}") for n in range(size)])
        assert measure(tmp_path) <= LIMIT

    entries = read_all(tmp_path)
    assert (entries[0].Status, entries[-1].Path) == (502, "/699")
    assert measure(tmp_path) > LIMIT / 3
    assert {path.stat().st_mode & 0o777 for path in tmp_path.iterdir()} == {0o600}


def test_lower_limit_applies_to_an_existing_log(tmp_path):
    AccessLogWriter(tmp_path, LIMIT).append([LogRecord(1, status=200)] * 500)

    AccessLogWriter(tmp_path, 0).trim()

    assert measure(tmp_path) == 0


def test_full_disk_is_noted_with_the_number_of_lost_requests(tmp_path, monkeypatch):
    writer, write, room = AccessLogWriter(tmp_path, LIMIT), os.write, [70]

    def write_until_full(descriptor, data):
        if not room:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return write(descriptor, data[: room.pop()])

    with monkeypatch.context() as patch:
        patch.setattr(os, "write", write_until_full)
        writer.append([LogRecord(1, path="/a"), LogRecord(2, path="/torn", omitted=4)])
        writer.append([LogRecord(3, path="/lost")])
    writer.append([LogRecord(4, path="/b")])

    assert [entry.Path or entry.Warning for entry in read_all(tmp_path)] == [
        "/a",
        "6 requests are missing from its log: it could not be written (No space left on device)",
        "/b",
    ]
