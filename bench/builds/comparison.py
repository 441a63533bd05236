"""Build a project with two daemons, and print how the images differ."""

from __future__ import annotations

import tempfile
from dataclasses import dataclass
from pathlib import Path

from bench.builds.differences import differences
from bench.builds.saved_image import SavedImage, read_image
from bench.harness.servers import Server
from tests.support.docker_plugins import CONFIGS

_MAX_LINES = 20  # of differences, for each image
_BUILD_TIMEOUT_S = 1800


@dataclass(frozen=True)
class Project:
    """Arguments of `docker build`, and the prefixes of known differences."""

    name: str
    arguments: tuple[str, ...]
    known: tuple[str, ...] = ()
    is_reproducible: bool = True


def is_same(project: Project, skep: Server, reference: Server, start_s: float) -> bool:
    """Print the differences between both images, and return whether there are none.

    Times after `start_s`, the start of the daemons, do not count. In a project that is not
    reproducible, neither do fields that differ between two builds of the reference, such as logs.
    """
    try:
        ours, theirs = _build_image(skep, project), _build_image(reference, project)
        diffs = [
            diff
            for diff in differences(ours, theirs, start_s)
            if not str(diff).startswith(project.known)
        ]
        may_vary = bool(diffs) and not project.is_reproducible
        rebuilt = _build_image(reference, project, "--no-cache") if may_vary else theirs
    except RuntimeError as error:
        server, _, output = str(error).partition(":")
        print(f"{project.name:30} FAILED with {server}\n{output[-3000:]}", flush=True)
        return False
    varying = {diff.subject for diff in differences(rebuilt, theirs, start_s)}
    diffs = [diff for diff in diffs if diff.subject not in varying]
    summary = f"{len(diffs)} differences, {len(ours.files)} files, {len(varying)} vary"
    print(f"{project.name:30} {summary}", *diffs[:_MAX_LINES], sep="\n    ", flush=True)
    return not diffs


def build(server: Server, *arguments: str) -> None:
    """Run `docker build` with buildx. Errors: RuntimeError with the build's output."""
    config = str(CONFIGS[-1])
    server.docker(
        "--config", config, "build", "--progress=plain", *arguments, timeout_s=_BUILD_TIMEOUT_S
    )


def _build_image(server: Server, project: Project, *flags: str) -> SavedImage:
    name = f"compared/{project.name}"
    build(server, "-t", name, *flags, *project.arguments)
    with tempfile.TemporaryDirectory() as directory:
        archive = Path(directory, "image.tar")
        server.docker("save", "-o", str(archive), name)
        return read_image(archive)
