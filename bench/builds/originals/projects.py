"""Download the projects of `projects.toml`, and prepare their contexts and base images."""

from __future__ import annotations

import os
import shutil
import subprocess
import tomllib
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from bench.builds.comparison import Project, build
from bench.harness.servers import Server
from tests.integration.node.debian import REPOSITORY, minimal_system

_HERE = Path(__file__).parent
_DOWNLOADS = REPOSITORY / "build/originals"
_GO = ("golang-1.24-go", "golang-1.24-src")


class Original(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A table of `projects.toml`, which explains the fields."""

    bases: dict[str, str]
    file: str = "Dockerfile"
    context: str = "."
    flags: list[str] = []
    packages: list[str] = []
    adds: dict[str, str] = {}
    modules: dict[str, str] = {}
    tag: str = ""
    known: tuple[str, ...] = ()


def original_projects(directory: Path, servers: Sequence[Server]) -> list[Project]:
    """Return all projects, with their contexts in `directory` and their bases on the servers."""
    table = tomllib.loads((_HERE / "projects.toml").read_text())
    originals = msgspec.convert(table, dict[str, Original])
    modules = [name for original in originals.values() for name in original.modules.values()]
    packages = [name for original in originals.values() for name in original.packages]
    sources = _download("sources", [*originals, *modules], SOURCES="1")
    binaries = _download("programs", packages)
    _load_stand_ins(
        {base for original in originals.values() for base in original.bases.values()}, servers
    )
    for name, original in originals.items():
        shutil.copytree(sources / name, directory / name, symlinks=True)
        _add_extra_files(directory / name, original, sources, binaries)
    return [_project(name, original, directory / name) for name, original in originals.items()]


def _add_extra_files(root: Path, original: Original, sources: Path, binaries: Path) -> None:
    """Add the submodules, binaries and git tag that the source archive lacks."""
    for target, module in original.modules.items():
        shutil.copytree(sources / module, root / target, symlinks=True, dirs_exist_ok=True)
    for target, binary in original.adds.items():
        added = root / original.context / target
        added.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(binaries / binary, added)
    if original.tag:
        _tag(root, original.tag)


def _project(name: str, original: Original, root: Path) -> Project:
    bases = [
        f"--build-context={image}=docker-image://stand-in/{base}"
        for image, base in original.bases.items()
    ]
    file, context = str(root / original.file), str(root / original.context)
    arguments = ("-f", file, *bases, *original.flags, context)
    return Project(name, arguments, original.known, is_reproducible=False)


def _tag(root: Path, tag: str) -> None:
    git = ["git", "-C", root, "-c", "user.name=bench", "-c", "user.email=bench@example.org"]
    for args in (["init", "-q"], ["add", "."], ["commit", "-qm", tag], ["tag", tag]):
        subprocess.run([*git, *args], check=True)


def _download(name: str, packages: Iterable[str], **environment: str) -> Path:
    """Return a directory with packages of Debian 13; later runs reuse it."""
    directory = _DOWNLOADS / name
    if not directory.exists():
        command = [REPOSITORY / "packaging/take_packages.sh", "trixie", directory, *packages]
        subprocess.run(command, env={**os.environ, **environment}, check=True)
    return directory


def _load_stand_ins(bases: Iterable[str], servers: Sequence[Server]) -> None:
    """Give all servers the same base images; the last server builds them once for all runs."""
    archive = _DOWNLOADS / "stand-ins.tar"
    if not archive.exists():
        builder = servers[-1]
        builder.docker("import", str(minimal_system("bookworm", "ca-certificates")), "bookworm")
        contexts = (f"go={_download('go', _GO)}", "trusted=/usr/local/share/ca-certificates")
        flags = [f"--build-context={context}" for context in contexts]
        for base in bases:
            build(builder, "--target", base, "-t", f"stand-in/{base}", *flags, f"{_HERE}/stand_ins")
        builder.docker("save", "-o", str(archive), *(f"stand-in/{base}" for base in bases))
    for server in servers:
        server.docker("load", "-i", str(archive))
