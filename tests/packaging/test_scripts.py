"""The setup scripts parse, and name the missing packages that they cannot install."""

from __future__ import annotations

import os
import subprocess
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
