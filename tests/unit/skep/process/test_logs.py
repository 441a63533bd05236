"""The log format for systemd's journal and for other destinations."""

from __future__ import annotations

import os
import subprocess
import sys

_LOG = """
import enum, os, sys, structlog
from skep.process.logs import configure_logging
stderr = os.fstat(2)
os.environ["JOURNAL_STREAM"] = f"{stderr.st_dev}:{stderr.st_ino + int(sys.argv[1])}"
configure_logging("info", "text")
Part = enum.Enum("Part", {"DATA": "/a b"})
structlog.get_logger().warning("disk.full", **{sys.argv[3]: eval(sys.argv[2])})
"""


def _log_in_child(offset: str, value: str = "'/a b'", key: str = "path") -> str:
    return subprocess.run(
        [sys.executable, "-c", _LOG, offset, value, key], stderr=subprocess.PIPE, text=True,
        check=True, env={**os.environ, "PYTHONPATH": os.getcwd()},
    ).stderr  # fmt: skip


def test_journal_gets_priority_instead_of_time_and_level() -> None:
    assert _log_in_child("0") == "<4>disk.full path='/a b'\n"


def test_other_files_get_time_and_level() -> None:
    logged = _log_in_child("1")

    assert logged[:2] == "20"
    assert "[warning  ] disk.full" in logged


def test_enum_is_logged_as_its_value() -> None:
    assert _log_in_child("0", "Part.DATA") == "<4>disk.full path='/a b'\n"


def test_stack_name_stays_on_the_line_of_its_event() -> None:
    assert _log_in_child("0", "'shop'", "stack") == "<4>disk.full stack=shop\n"
    assert _log_in_child("1", "'shop'", "stack").rstrip().endswith("] disk.full stack=shop")
