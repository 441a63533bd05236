"""The daemon leaves another engine's directories alone if its configuration points at them."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.integration.node.node import Node

DOCKER = {
    "containers/0f/config.v2.json": "{}",
    "engine-id": "x",
    "swarm/docker-state.json": "{}",
    "volumes/db/_data/table": "precious",
}


def _write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def _read(root: Path) -> dict[str, str]:
    files = (path for path in root.rglob("*") if path.is_file())
    return {str(path.relative_to(root)): path.read_text() for path in files}


@pytest.mark.parametrize("name", ["data", "exec"])
def test_start_on_a_docker_directory_fails_and_changes_nothing(tmp_path: Path, name: str) -> None:
    node = Node(tmp_path, "foreign")
    _write(node.root / name, DOCKER)

    result = subprocess.run(node.command, capture_output=True, text=True, timeout=60, check=False)

    assert result.returncode == 1
    assert f"{name}-root: {node.root / name} is not empty and not Skep's" in result.stderr
    assert _read(node.root / name) == DOCKER


def test_volume_is_not_created_over_foreign_files(daemon: Node) -> None:
    _write(daemon.root / "data", {"volumes/theirs/_data/table": "precious"})

    result = daemon.docker("volume", "create", "theirs", check=False)
    daemon.docker("volume", "prune", "-af")

    assert "contains files that do not belong to a Skep volume" in result.stderr
    assert _read(daemon.root / "data" / "volumes") == {"theirs/_data/table": "precious"}
    shutil.rmtree(daemon.root / "data" / "volumes" / "theirs")


def test_volumes_are_usable_after_the_database_is_replaced(tmp_path: Path) -> None:
    node = Node(tmp_path, "emptied")
    files = {"engine.db": "", "volumes/db-1/_data/table": "precious", "volumes/stray/notes": "x"}
    _write(node.root / "data", files)

    node.start()
    try:
        node.docker("volume", "create", "db-1")
        node.docker("volume", "prune", "-f")
        listed = node.docker("volume", "ls", "--format", "{{.Mountpoint}}").stdout.split()
    finally:
        node.stop()

    assert [_read(Path(mountpoint)) for mountpoint in listed] == [{"table": "precious"}]


def test_restart_keeps_foreign_files_in_the_containers_directory(killable_daemon: Node) -> None:
    containers = killable_daemon.root / "data" / "containers"
    _write(containers, files := {f"{'ab' * 32}/config.v2.json": "{}", "readme": "mine"})

    killable_daemon.kill()
    killable_daemon.start()

    assert files == _read(containers)
    shutil.rmtree(containers)
