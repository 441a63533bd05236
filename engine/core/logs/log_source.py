"""What log servers learn about the container that wrote a line."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256

from engine.core.logs.line_reader import LogLine


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSource:
    """A container as its lines name it.

    `tag` is the option of that name, filled in; `extra` are the labels and variables that the
    options choose. `host` is the machine's name, `pid` the daemon's.
    """

    container_id: str
    name: str
    image_id: str = ""
    image_name: str = ""
    command: str = ""
    created: str = ""
    tag: str = ""
    extra: Mapping[str, str]
    host: str = ""
    pid: int = 0


def line_id(source: LogSource, line: LogLine) -> str:
    """Return what the pieces of one long line have in common, the same if they are sent again."""
    return sha256(source.container_id.encode() + line.stream + line.timestamp).hexdigest()
