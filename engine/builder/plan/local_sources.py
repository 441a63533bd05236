"""What a plan reads of the client's folders, so that no more is sent."""

from __future__ import annotations

from collections.abc import Iterable

from engine.builder.plan.paths import absolute
from engine.builder.plan.steps import BuildStep, CopyFiles, LocalFiles, RunCommand, Source


def paths_read(steps: Iterable[BuildStep]) -> dict[str, tuple[str, ...]]:
    """Return the paths read of each local folder, wildcards as written; () means all of it."""
    found: dict[str, set[str]] = {}
    for step in steps:
        for source, paths in _reads(step):
            if isinstance(source, LocalFiles):
                names = {absolute("/", path)[1:] for path in paths}
                found.setdefault(source.name, set()).update(names)
    return {name: () if "" in paths else tuple(sorted(paths)) for name, paths in found.items()}


def _reads(step: BuildStep) -> list[tuple[Source | None, tuple[str, ...]]]:
    match step.action:
        case CopyFiles(parts=parts):
            return [(part.source, part.paths) for part in parts]
        case RunCommand(mounts=mounts):
            return [(mount.source, (mount.source_path,)) for mount in mounts]
    return []
