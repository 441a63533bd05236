"""What a stack remembers of its compose project, so that every client reads the files alike."""

from __future__ import annotations

from msgspec import Struct

MAX_PROJECT_BYTES = 64 << 10


class StackProject(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The choices that the first reading of a stack's files has made. Managers only store them.

    Dialect: `compose` or `stack`: the program whose rules apply to the files.
    Directory: the folder on the nodes in which the relative sources of bind mounts start.
    Folders: the sources, relative to it, that the nodes create and that tasks write to.
    """

    Dialect: str = ""
    Directory: str = ""
    Folders: tuple[str, ...] = ()
