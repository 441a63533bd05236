"""Collect the paths that a plan reads from local build contexts, to transfer only those paths."""

from __future__ import annotations

from collections.abc import Iterable

from engine.builder.plan.paths import to_absolute
from engine.builder.plan.steps import BuildStep, CopyFiles, LocalFiles, RunCommand, Source


def collect_local_paths(steps: Iterable[BuildStep]) -> dict[str, tuple[str, ...]]:
    """Return the path patterns that are read from each local context, by context name.

    An empty tuple means that the whole context is read.
    """
    by_context: dict[str, set[str]] = {}
    for step in steps:
        for source, paths in _list_sources(step):
            if isinstance(source, LocalFiles):
                names = {to_absolute("/", path)[1:] for path in paths}
                by_context.setdefault(source.name, set()).update(names)
    return {name: () if "" in paths else tuple(sorted(paths)) for name, paths in by_context.items()}


def _list_sources(step: BuildStep) -> list[tuple[Source | None, tuple[str, ...]]]:
    match step.action:
        case CopyFiles(parts=parts):
            return [(part.source, part.paths) for part in parts]
        case RunCommand(mounts=mounts):
            return [(mount.source, (mount.source_path,)) for mount in mounts]
    return []
