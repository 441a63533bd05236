"""Compute the differences between two images of one Dockerfile."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import fields
from itertools import zip_longest
from typing import Any, NamedTuple

from bench.builds.saved_image import Entry, SavedImage

# A container's own fields, which dockerd never writes into a built image but other tools may.
_EMPTY = (None, "", False, 0, [], {})


class Difference(NamedTuple):
    """A field of the configuration or of a file, and its two values."""

    subject: str
    values: str

    def __str__(self) -> str:
        """Return a line for the report."""
        return f"{self.subject}: {self.values}"


def differences(ours: SavedImage, theirs: SavedImage, start_s: float) -> Iterator[Difference]:
    """Yield each difference; times count for files older than the build."""
    for name in ("architecture", "os", "variant", "author"):
        yield from _diff_value(name, ours.config.get(name, ""), theirs.config.get(name, ""))
    our_value, their_value = (
        _without_empty(ours.config["config"]),
        _without_empty(theirs.config["config"]),
    )
    for name in sorted({*our_value, *their_value}):
        yield from _diff_value(f"config {name}", our_value.get(name), their_value.get(name))
    yield from _diff_history(ours.config, theirs.config)
    yield from _diff_value("number of layers", ours.layers, theirs.layers)
    for path in sorted({*ours.files, *theirs.files}):
        yield from _diff_file(path, ours.files.get(path), theirs.files.get(path), start_s)


def _diff_value(subject: str, ours: object, theirs: object) -> Iterator[Difference]:
    if ours != theirs:
        yield Difference(subject, f"{ours!r} here, {theirs!r} there")


def _without_empty(config: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in config.items() if value not in _EMPTY}


def _diff_history(ours: Mapping[str, Any], theirs: Mapping[str, Any]) -> Iterator[Difference]:
    lines = [
        [
            (_normalize(entry.get("created_by", "")), entry.get("empty_layer", False))
            for entry in config["history"]
        ]
        for config in (ours, theirs)
    ]
    for index, (our_value, their_value) in enumerate(zip_longest(*lines)):
        yield from _diff_value(f"history {index}", our_value, their_value)


def _normalize(text: str) -> str:
    """Normalize the parts of a history entry that differ between BuildKit versions.

    Newer versions than dockerd 26.1's write ports as a list, durations with units, and each
    argument once, with its value.
    """
    name, _, rest = text.partition(" ")
    match name:
        case "EXPOSE":
            return " ".join(["EXPOSE", *sorted(re.findall(r"\d+/\w+", rest))])
        case "HEALTHCHECK" | "ARG":
            return name
        case "RUN":
            return re.sub(r"^\|\d+ .*?(?=/bin/|/usr/)", "", rest)
    return text


def _is_new(ours: Entry, theirs: Entry, start_s: float) -> bool:
    """Return whether the build created a file, or touched a directory, as BuildKit's mounts do."""
    times = ours.time_s, theirs.time_s
    return (max(times) if ours.kind == "directory" else min(times)) >= int(start_s)


def _diff_file(
    path: str, ours: Entry | None, theirs: Entry | None, start_s: float
) -> Iterator[Difference]:
    if ours is None or theirs is None:
        yield Difference(path, f"only {'there' if ours is None else 'here'}")
        return
    for field in fields(Entry):
        our_value, their_value = getattr(ours, field.name), getattr(theirs, field.name)
        if field.name == "time_s" and _is_new(ours, theirs, start_s):
            continue
        yield from _diff_value(f"{path} {field.name}", our_value, their_value)
