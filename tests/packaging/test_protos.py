"""`run_protos.sh --check` passes while generated stubs are up to date, and names stale ones."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).parents[2]
SOURCE = 'syntax = "proto3";\npackage skep.v1;\nmessage Beat { uint64 term = 1; }\n'


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """Return a repository with one .proto and nothing generated."""
    (tmp_path / "packaging").mkdir()
    shutil.copy(REPOSITORY / "packaging/protos.sh", tmp_path / "packaging")
    directory = tmp_path / "protos/skep/v1"
    directory.mkdir(parents=True)
    (directory / "beat.proto").write_text(SOURCE)
    (tmp_path / ".venv").symlink_to(Path(sys.prefix))
    return tmp_path


def run_protos(repository: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run packaging/protos.sh in the repository."""
    command = ["bash", str(repository / "packaging/protos.sh"), *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def test_missing_stub_is_named(repository: Path) -> None:
    result = run_protos(repository, "--check")

    assert result.returncode == 1
    assert "protos/skep/v1/beat_pb2.py is not fresh: run make protos" in result.stderr


def test_generated_stubs_are_fresh_until_the_source_changes(repository: Path) -> None:
    assert run_protos(repository).returncode == 0
    assert run_protos(repository, "--check").returncode == 0

    source = repository / "protos/skep/v1/beat.proto"
    source.write_text(SOURCE.replace("term", "epoch"))

    assert run_protos(repository, "--check").returncode == 1


def test_stub_without_source_is_named(repository: Path) -> None:
    assert run_protos(repository).returncode == 0
    (repository / "protos/skep/v1/beat.proto").unlink()

    result = run_protos(repository, "--check")

    assert result.returncode == 1
    assert "beat_pb2.py has no .proto any more" in result.stderr


def test_check_passes_without_any_proto(repository: Path) -> None:
    (repository / "protos/skep/v1/beat.proto").unlink()

    assert run_protos(repository, "--check").returncode == 0
