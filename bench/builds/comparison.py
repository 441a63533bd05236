"""Build a project with two daemons, and print how the images differ."""

from __future__ import annotations

import tempfile
from dataclasses import dataclass
from pathlib import Path

from bench.builds.differences import differences
from bench.builds.saved_image import SavedImage, read_image
from bench.servers import Server
from tests.docker_plugins import CONFIGS

_LINES = 20  # of differences, for each image
_BUILD_S = 1800


@dataclass(frozen=True)
class Project:
    """Arguments of `docker build`, and the beginnings of the differences that are explained."""

    name: str
    arguments: tuple[str, ...]
    known: tuple[str, ...] = ()
    is_reproducible: bool = True


def is_same(project: Project, skep: Server, reference: Server, begun_s: float) -> bool:
    """Print what differs, and return whether nothing does.

    Times after `begun_s`, the start of the daemons, do not count. In a project that is not
    reproducible, neither do fields that differ between two builds of the reference, such as logs.
    """
    try:
        ours, theirs = _image(skep, project), _image(reference, project)
        found = [
            each
            for each in differences(ours, theirs, begun_s)
            if not str(each).startswith(project.known)
        ]
        may_vary = bool(found) and not project.is_reproducible
        again = _image(reference, project, "--no-cache") if may_vary else theirs
    except RuntimeError as error:
        server, _, output = str(error).partition(":")
        print(f"{project.name:30} FAILED with {server}\n{output[-3000:]}", flush=True)
        return False
    varying = {each.subject for each in differences(again, theirs, begun_s)}
    found = [each for each in found if each.subject not in varying]
    figures = f"{len(found)} differences, {len(ours.files)} files, {len(varying)} vary"
    print(f"{project.name:30} {figures}", *found[:_LINES], sep="\n    ", flush=True)
    return not found


def build(server: Server, *arguments: str) -> None:
    """Run `docker build` with buildx. Errors: RuntimeError with the build's output."""
    config = str(CONFIGS[-1])
    server.docker("--config", config, "build", "--progress=plain", *arguments, timeout_s=_BUILD_S)


def _image(server: Server, project: Project, *flags: str) -> SavedImage:
    name = f"compared/{project.name}"
    build(server, "-t", name, *flags, *project.arguments)
    with tempfile.TemporaryDirectory() as folder:
        archive = Path(folder, "image.tar")
        server.docker("save", "-o", str(archive), name)
        return read_image(archive)
