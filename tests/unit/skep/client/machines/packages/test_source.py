"""The archive of Skep's source, from which a machine builds its package."""

import io
import re
import sys
import tarfile
from pathlib import Path

import pytest

from skep.client.machines.packages import source as package_source
from skep.client.machines.packages.source import Source, pack_source

REPOSITORY = Path(__file__).parents[6]
_PROJECT = '[tool.setuptools.data-files]\n"share/skep" = ["pyproject.toml", "packaging/*.sh"]\n'


def unpack(source):
    with tarfile.open(fileobj=io.BytesIO(pack_source(source))) as tar:
        return {member.name: (member.mode, tar.extractfile(member).read()) for member in tar}


def write_files(root, files):
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)


@pytest.fixture
def packages(tmp_path):
    names = ("agent", "engine", "manager", "protos", "skep")
    write_files(tmp_path, {f"{name}/__init__.py": b"" for name in names})
    return tmp_path


def test_installation_gives_the_same_archive_as_its_clone(packages):
    project, script = _PROJECT.encode(), b"#!/bin/sh\n"
    write_files(packages, {"pyproject.toml": project, "packaging/a.sh": script})
    write_files(packages / "venv/share/skep", {"pyproject.toml": project, "a.sh": script})
    unwanted = (".env", "skep/.DS_Store", "skep/__pycache__/a.pyc", "skep/dashboard/web/a.ts")
    write_files(packages, dict.fromkeys(unwanted, b""))

    files = unpack(Source("0.4.0", packages, packages / "venv"))

    assert files == unpack(Source("0.4.0", packages))
    assert (files["packaging/a.sh"], files.keys() & unwanted) == ((0o755, script), set())


def test_text_from_a_clone_on_windows_gets_the_line_ends_of_linux(packages, monkeypatch):
    files = {"packaging/a.sh": b"#!/bin/sh\r\n", "skep/a.png": b"\0\r\n"}
    write_files(packages, {"pyproject.toml": _PROJECT.encode(), **files})
    monkeypatch.setattr(sys, "platform", "win32")

    packed = unpack(Source("0.4.0", packages))

    assert [packed[name] for name in files] == [(0o755, b"#!/bin/sh\n"), (0o644, b"\0\r\n")]


def test_source_has_every_file_that_the_build_names():
    names = {name for name, _ in package_source._list_files(Source("0.4.0", REPOSITORY))}
    scripts = "".join(path.read_text() for path in REPOSITORY.glob("packaging/deb/*.sh"))
    words = {*re.findall(r"[\w./-]+", scripts)}
    words |= {f"packaging/deb/{path.name}" for path in (REPOSITORY / "packaging/deb").iterdir()}

    needed = {word for word in words if word[0] not in "./" and (REPOSITORY / word).is_file()}

    assert {"LICENSE", "packaging/environment.sh", "packaging/deb/postinst"} <= needed
    assert needed - names == set()
