"""The container metadata that log drivers attach to each line."""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256

from msgspec import Struct

from engine.core.logs.line_reader import LogLine


class LogSource(Struct, frozen=True, kw_only=True):
    """The metadata of the container that wrote a line.

    `tag` is the expanded `tag` option; `extra` holds the labels and variables that the log options
    select. `host` is the node's hostname, and `pid` is the daemon's process id.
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
    """Return the ID shared by all parts of a split line; it is stable across retries."""
    return sha256(source.container_id.encode() + line.stream + line.timestamp).hexdigest()
