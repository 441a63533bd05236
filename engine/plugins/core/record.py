"""The stored state of a managed plugin, its names, and its paths on the host."""

from __future__ import annotations

import errno
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

from msgspec import Struct, field

from skep.api.errors import InvalidArgument
from skep.api.mount_targets import clean_target
from skep.api.references import parse_normalized
from skep.api.types.plugins import PluginConfig

_MAX_SYMLINKS: Final = 40


class PluginContent(Struct, frozen=True, kw_only=True):
    """One version of a plugin, replaced on upgrade. `directory` names its content subdirectory."""

    directory: str
    reference: str
    manifest_digest: str
    config: PluginConfig


class PluginRecord(Struct, frozen=True, kw_only=True):
    """A managed plugin.

    values:      the values set with `docker plugin set`, keyed by option name.
    service_id:  the swarm service that installed the plugin, if any.
    variables:   that service's environment variables (`NAME=value`), which need not be settable.
    """

    id: str
    name: str
    content: PluginContent
    is_enabled: bool = False
    values: dict[str, str] = field(default_factory=dict)
    service_id: str = ""
    variables: tuple[str, ...] = ()

    @property
    def config(self) -> PluginConfig:
        """The plugin's config.json."""
        return self.content.config

    @property
    def capabilities(self) -> tuple[str, ...]:
        """The lowercase interface types without prefix and version, such as `volumedriver`."""
        types = (kind.lower().partition("/")[0] for kind in self.config.Interface.Types)
        return tuple(kind.removeprefix("docker.") for kind in types)

    @property
    def aliases(self) -> set[str]:
        """The names by which a driver option may refer to the plugin."""
        names = {self.name, str(parse_normalized(self.name))}
        return {self.id, *names, *(name.removesuffix(":latest") for name in names)}


def normalize_name(name: str) -> str:
    """Return a plugin's local name: the short form, with a tag. Errors: InvalidArgument."""
    reference = parse_normalized(name)
    if reference.digest:
        raise InvalidArgument(
            f"the name of a plugin cannot have a digest: {name}; give it an alias"
        )
    return reference.with_default_tag().familiar


@dataclass(frozen=True, slots=True, kw_only=True)
class PluginPaths:
    """The directories and files of one plugin."""

    directory: Path
    content: Path
    rootfs: Path
    propagated_mount: Path
    log: Path
    socket: Path


def resolve_host_path(
    paths: PluginPaths, propagated_mount: str, path: str, read_link: Callable[[Path], str | None]
) -> Path:
    """Translate a path inside the plugin to a host path, following symlinks as the plugin would.

    `read_link` returns None for anything but a symlink. Errors: OSError for a symlink loop.
    """
    mount_point = clean_target(propagated_mount)

    def translate(inner: PurePosixPath) -> Path:
        if propagated_mount and inner.is_relative_to(mount_point):
            return paths.propagated_mount / inner.relative_to(mount_point)
        return paths.rootfs / inner.relative_to("/")

    def resolve(text: str) -> PurePosixPath:
        current, pending, links = PurePosixPath("/"), text.split("/"), 0
        while pending:
            part = pending.pop(0)
            current = current.parent if part == ".." else current / part
            if (target := read_link(translate(current))) is not None:
                if (links := links + 1) > _MAX_SYMLINKS:
                    raise OSError(errno.ELOOP, "too many levels of symbolic links")
                current = PurePosixPath("/") if target.startswith("/") else current.parent
                pending[:0] = target.split("/")
        return current

    mount_point = str(resolve(mount_point))  # its path may contain a symlink, such as /var/run
    return translate(resolve(path))
