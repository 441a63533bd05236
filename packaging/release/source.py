"""The source of a release: a new clone of the commit, which has no stray files."""

from __future__ import annotations

import json
import tomllib
from dataclasses import dataclass
from pathlib import Path

from release.programs import ReleaseError, run

_ORIGIN_FILE = "skep/process/release.json"


@dataclass(frozen=True)
class Source:
    """A clone, with its version and its full commit hash."""

    path: Path
    version: str
    commit: str


def clone_commit(checkout: Path, target: Path, tag: str) -> Source:
    """Clone the checked-out commit. Refuse a checkout with changes, or another version's tag."""
    if not (checkout / ".git").exists():
        raise ReleaseError(f"{checkout} is not a Git clone, and a release must name its commit")
    if changes := run("git", "status", "--porcelain", "--untracked-files=normal", cwd=checkout):
        raise ReleaseError(f"commit or remove these changes first:\n{changes.rstrip()}")
    commit = run("git", "rev-parse", "HEAD", cwd=checkout).strip()
    run("git", "clone", "-q", "--shared", "--no-checkout", checkout, target)
    run("git", "checkout", "-q", "--detach", commit, cwd=target)
    version = tomllib.loads((target / "pyproject.toml").read_text("utf-8"))["project"]["version"]
    if tag and tag != f"v{version}":
        raise ReleaseError(f"the tag is {tag}, but the version in pyproject.toml needs v{version}")
    return Source(target, version, commit)


def pack_source(source: Source, folder: Path) -> None:
    """Write the commit's files as an archive, for the examples and `make cluster`."""
    name = f"skep-{source.version}"
    revision = f"--add-virtual-file={name}/skep/process/revision:{source.commit[:7]}"
    flags = (f"--prefix={name}/", revision, "--output", folder / f"{name}-source.tar.gz")
    run("git", "archive", *flags, source.commit, cwd=source.path)


def record_origin(source: Source, address: str, public_key: str) -> None:
    """Write the file that tells each client where releases are, and which key signs them."""
    (source.path / _ORIGIN_FILE).write_text(json.dumps({"address": address, "key": public_key}))
    # Otherwise the builds would take the file for a change, and add a digest to the revision.
    exclude = source.path / ".git/info/exclude"
    exclude.parent.mkdir(exist_ok=True)
    exclude.write_text(f"/{_ORIGIN_FILE}\n")
