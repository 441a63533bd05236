"""A probe's file is unnamed, and works wherever a node keeps its files."""

from __future__ import annotations

import os
from contextlib import closing, suppress
from pathlib import Path

import pytest

from skep.process.disk_probe import ProbeFile


def list_open_sizes(directory: Path) -> list[int]:
    """Return the sizes of this process's open files in a directory."""
    sizes = []
    for link in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            if link.readlink().parent == directory:
                sizes.append(link.stat().st_size)
    return sizes


def test_probes_overwrite_one_sector_of_an_unnamed_file(tmp_path: Path) -> None:
    with closing(ProbeFile(tmp_path)) as probe:
        probe.write()
        probe.write()

        assert list_open_sizes(tmp_path) == [512]
        assert os.listdir(tmp_path) == []

    assert list_open_sizes(tmp_path) == []


def test_probe_works_once_its_directory_exists(tmp_path: Path) -> None:
    directory = tmp_path / "later"
    with closing(ProbeFile(directory)) as probe:
        with pytest.raises(FileNotFoundError):
            probe.write()
        directory.mkdir()

        probe.write()

        assert list_open_sizes(directory) == [512]
