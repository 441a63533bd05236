"""What differs between two images of one Dockerfile."""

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
        """Return a line for people."""
        return f"{self.subject}: {self.values}"


def differences(ours: SavedImage, theirs: SavedImage, begun_s: float) -> Iterator[Difference]:
    """Yield each difference; times count for files older than the build."""
    for name in ("architecture", "os", "variant", "author"):
        yield from _differing(name, ours.config.get(name, ""), theirs.config.get(name, ""))
    mine, other = _given(ours.config["config"]), _given(theirs.config["config"])
    for name in sorted({*mine, *other}):
        yield from _differing(f"config {name}", mine.get(name), other.get(name))
    yield from _history(ours.config, theirs.config)
    yield from _differing("number of layers", ours.layers, theirs.layers)
    for path in sorted({*ours.files, *theirs.files}):
        yield from _files(path, ours.files.get(path), theirs.files.get(path), begun_s)


def _differing(what: str, ours: object, theirs: object) -> Iterator[Difference]:
    if ours != theirs:
        yield Difference(what, f"{ours!r} here, {theirs!r} there")


def _given(config: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in config.items() if value not in _EMPTY}


def _history(ours: Mapping[str, Any], theirs: Mapping[str, Any]) -> Iterator[Difference]:
    lines = [
        [
            (_same_form(entry.get("created_by", "")), entry.get("empty_layer", False))
            for entry in config["history"]
        ]
        for config in (ours, theirs)
    ]
    for place, (mine, other) in enumerate(zip_longest(*lines)):
        yield from _differing(f"history {place}", mine, other)


def _same_form(text: str) -> str:
    """Return an entry without what BuildKit's own versions write in different ways.

    Newer ones put ports into a list, durations into words, and name an argument once, with its
    value. Dockerd 26.1 has an older one.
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


def _is_new(ours: Entry, theirs: Entry, begun_s: float) -> bool:
    """Tell whether the build made a file, or touched a folder, as BuildKit does below mounts."""
    times = ours.time_s, theirs.time_s
    return (max(times) if ours.kind == "folder" else min(times)) >= int(begun_s)


def _files(
    path: str, ours: Entry | None, theirs: Entry | None, begun_s: float
) -> Iterator[Difference]:
    if ours is None or theirs is None:
        yield Difference(path, f"only {'there' if ours is None else 'here'}")
        return
    for each in fields(Entry):
        mine, other = getattr(ours, each.name), getattr(theirs, each.name)
        if each.name == "time_s" and _is_new(ours, theirs, begun_s):
            continue
        yield from _differing(f"{path} {each.name}", mine, other)
