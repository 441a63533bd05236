"""The setup scripts parse, and name the missing packages that they cannot install."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

PACKAGING = Path(__file__).parents[2] / "packaging"
SCRIPTS = sorted(PACKAGING.glob("*.sh"))


@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script.name)
def test_script_is_executable_and_parses(script: Path) -> None:
    subprocess.run(["bash", "-n", str(script)], check=True)

    assert os.access(script, os.X_OK)
    assert "set -euo pipefail" in script.read_text()


@pytest.fixture
def bare_path(tmp_path: Path) -> Path:
    """Return a directory for PATH with basic shell tools and none of Skep's dependencies."""
    for tool in ("bash", "id", "grep", "ldd", "cat", "env", "dirname"):
        binary = next(
            Path(directory) / tool
            for directory in ("/usr/bin", "/bin")
            if (Path(directory) / tool).exists()
        )
        (tmp_path / tool).symlink_to(binary)
    return tmp_path


@pytest.mark.parametrize(("purpose", "code"), [("run", 1), ("test", 0)])
def test_missing_packages_are_named_where_there_is_no_apt(
    bare_path: Path, purpose: str, code: int
) -> None:
    """`make up` fails without them; the tests continue, and skip."""
    result = subprocess.run(
        ["bash", str(PACKAGING / "system_packages.sh"), purpose],
        env={"PATH": str(bare_path)},
        capture_output=True,
        text=True,
        check=False,
        timeout=20,
    )

    assert code == result.returncode
    assert "runc conmon nftables" in result.stderr
    assert ("docker-registry" in result.stderr) == (purpose == "test")


def test_dashboard_tools_ask_only_for_node(bare_path: Path) -> None:
    result = subprocess.run(
        ["bash", str(PACKAGING / "dashboard_tools.sh")],
        env={"PATH": str(bare_path)}, capture_output=True, text=True, check=False,
    )  # fmt: skip

    assert result.returncode == 1
    assert "are missing: nodejs npm\n" in result.stderr


def test_failed_download_of_the_site_tools_is_explained_and_not_recorded(tmp_path: Path) -> None:
    (tmp_path / "packaging").mkdir()
    for name in ("site_tools.sh", "install_once.sh"):
        shutil.copy(PACKAGING / name, tmp_path / "packaging")
    (tmp_path / ".venv").symlink_to(sys.prefix)

    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        registry = f"http://127.0.0.1:{closed_port.getsockname()[1]}"
        result = subprocess.run(
            [tmp_path / "packaging/site_tools.sh"],
            env={"PATH": os.environ["PATH"], "NPM_CONFIG_REGISTRY": registry},
            capture_output=True, text=True, check=False,
        )  # fmt: skip

    assert result.returncode == 1
    (line,) = result.stderr.splitlines()
    assert line.startswith("Cannot download iframe-worker: ")
    assert "Connection refused" in line
    assert [*(tmp_path / "build/iframe-worker").iterdir()] == []
