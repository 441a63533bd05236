"""Workers start by name and report errors in one form; the scripts of 0.2.0 keep their forms."""

from __future__ import annotations

import errno
import json
import marshal
import os
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from engine.adapters import worker_main
from engine.adapters.worker_launcher import (
    ProcessRunner,
    RunnerKilled,
    find_package_path,
    parse_worker_error,
    worker_command,
)

CLOSED_FD = "99"
BAD_FD = os.strerror(errno.EBADF)


def run_script(path: str, *arguments: str, **options) -> subprocess.CompletedProcess[bytes]:
    script = Path(worker_main.__file__).parent / path
    command = [sys.executable, "-I", "-S", str(script), *arguments]
    return subprocess.run(command, capture_output=True, check=False, **options)


@pytest.mark.parametrize("module", worker_main.WORKERS.values())
def test_every_worker_has_a_main_function(module: str) -> None:
    assert callable(import_module(module).main)


def test_worker_error_is_reported_as_kind_and_text() -> None:
    code, _, stderr = ProcessRunner().run(worker_command("archive", "tree", "", CLOSED_FD))

    assert (code, parse_worker_error(stderr)) == (1, f"io {BAD_FD}")


def test_warnings_before_the_error_are_ignored() -> None:
    assert parse_worker_error(b"warning\n" + worker_main.ERROR_PREFIX + b"space x") == "space x"


def test_crash_is_an_io_error() -> None:
    assert parse_worker_error(b"Segmentation fault\n") == "io Segmentation fault"


def test_killed_runner_starts_no_process() -> None:
    runner = ProcessRunner()
    runner.kill()

    with pytest.raises(RunnerKilled):
        runner.run(["true"])


def test_0_2_0_archive_script_reports_errors_on_stderr() -> None:
    result = run_script("trees/start.py", "tree", "", CLOSED_FD)

    assert (result.returncode, result.stderr.decode()) == (1, f"io {BAD_FD}")


def test_0_2_0_copy_script_reports_the_errno_on_stdout() -> None:
    result = run_script("tree_copy_process.py", CLOSED_FD, CLOSED_FD)

    assert (result.returncode, result.stdout.decode()) == (1, f"{errno.EBADF} {BAD_FD}")


def test_0_2_0_fileops_script_reports_errors_on_stdout() -> None:
    packages = find_package_path("re2", "zstandard")

    result = run_script("build/start.py", packages, input=marshal.dumps(("unknown", ())))

    assert result.returncode == 1
    assert result.stdout.startswith(b"io AttributeError")


@pytest.mark.skipif(os.geteuid() != 0, reason="the worker calls chroot")
def test_0_2_0_unpack_script_reports_errors_as_json(tmp_path: Path) -> None:
    (tmp_path / "blob").write_bytes(b"x" * 1024)
    (tmp_path / "diff").mkdir()

    with (tmp_path / "blob").open("rb") as blob:
        result = run_script(
            "unpacking/worker.py", str(tmp_path / "diff"), "0", "", "", "1", stdin=blob
        )

    assert json.loads(result.stdout)["kind"] == "invalid"
