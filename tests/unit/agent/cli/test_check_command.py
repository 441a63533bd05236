"""`skep check` names an HAProxy that is too old, and the parts that a build of Python lacks."""

import os
import subprocess
import sys

import pytest

from skep.client.main import main


def test_old_haproxy_is_named(tmp_path, monkeypatch, capsys):
    program = tmp_path / "haproxy"
    program.write_text("#!/bin/sh\necho HA-Proxy version 2.2.9\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    main(["check"])

    assert f"needs HAProxy 2.6 or newer, but {program} has version 2.2" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("removal", "names"),
    [
        ("del os.O_TMPFILE", ["os.O_TMPFILE:"]),
        (
            "sys.modules.update(dict.fromkeys(['_ctypes', '_sqlite3', '_ssl', '_lzma', '_bz2']))",
            ["ctypes:", "sqlite3:", "ssl:", "bz2:", "lzma:"],
        ),
    ],
    ids=["name", "modules"],
)
def test_missing_parts_of_python_are_named(removal, names):
    script = (
        f"import os, sys; {removal}; from skep.client.main import main; sys.exit(main(['check']))"
    )

    result = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=False
    )

    assert [line.split()[:2] for line in result.stdout.splitlines()] == [
        ["missing", name] for name in names
    ], result.stderr
    assert result.returncode == 1
