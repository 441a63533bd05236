"""Child processes run the caller's own installation of Skep, in any working directory."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from agent import own_program


def _create_fake_manager(directory: Path) -> Path:
    """Create a fake `manager` package in a directory, and return the directory."""
    (directory / "manager").mkdir(parents=True)
    (directory / "manager" / "__init__.py").touch()
    (directory / "manager" / "__main__.py").write_text(
        "import sys; print('planted', *sys.argv[1:])"
    )
    return directory


def _run(command: list[str], directory: Path) -> str:
    return subprocess.run(
        command, cwd=directory, capture_output=True, text=True, check=True, timeout=60
    ).stdout


@pytest.mark.parametrize(
    "command",
    [
        own_program.build_command("manager", ["--help"]),
        [*own_program.build_command("agent"), "manager", "--help"],
    ],
    ids=["child", "skep manager"],
)
def test_the_working_directory_cannot_replace_the_manager(
    tmp_path: Path, command: list[str]
) -> None:
    assert "--state-dir" in _run(command, _create_fake_manager(tmp_path))


def test_packages_beside_the_caller_win_over_installed_packages(tmp_path: Path) -> None:
    """A checkout runs its own manager, also where another checkout is installed."""
    other = _create_fake_manager(tmp_path / "other")
    (other / "agent").mkdir()
    start = shutil.copy(own_program.__file__, other / "agent")
    command = own_program.build_command("manager", ["--x"])

    assert _run([*command[:2], str(start), *command[3:]], tmp_path) == "planted --x\n"
