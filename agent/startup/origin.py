"""Compatibility defaults for settings that releases 0.1.0 and 0.2.0 interpreted differently.

A data root's "origin" is the set of legacy behaviours that it inherits from the release that
created it. The first startup after an upgrade detects that release, and writes origin.json.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import structlog

from agent.startup.core.root_claim import REMAPPED_ROOT_NAME
from engine.settings import LiveSettings, Settings
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.errors import Internal
from skep.process.mirrored_file import DECODE_ERRORS, MirroredFile

log = structlog.get_logger(__name__)

_FILE: Final = "origin.json"


class Origin(msgspec.Struct, frozen=True, kw_only=True):
    """The legacy behaviours that a node keeps; the defaults are those of a new node.

    allows_anonymous_tls:      `tls` without a CA file accepts every client, as in 0.1.0.
    has_exact_registry_ports:  an insecure registry with no port matches only 443, as in 0.2.0.
    compatibility_level:       the release whose behaviour to keep. Files written by 0.3.0 lack
                               this field, so it defaults to that release.
    has_settings:              the configuration file had settings at the last start.
    """

    allows_anonymous_tls: bool = False
    has_exact_registry_ports: bool = False
    compatibility_level: CompatibilityLevel = CompatibilityLevel.V0_3
    has_settings: bool = False


class _OriginFile(Origin, frozen=True, kw_only=True):
    """The content of origin.json.

    Release 0.4.0 would discard the whole file for a level that it does not know. So
    `compatibility_level` is at most 0.4.0, and `newer_level` holds a later one, as text.
    """

    newer_level: str = ""


NEW_ORIGIN: Final = Origin(compatibility_level=NEWEST_LEVEL)
"""The origin of a data root created by this release."""
# The origin of a data root created by 0.2.0. As the most restrictive, it is also the fallback.
_STRICT_ORIGIN: Final = Origin(
    has_exact_registry_ports=True, compatibility_level=CompatibilityLevel.V0_2
)


def read_origin(data_root: Path) -> Origin:
    """Return the origin of a data root, or the most restrictive origin if it cannot be read."""
    try:
        roots = [data_root, *_list_remapped_roots(data_root)]
        for root in roots:
            with suppress(FileNotFoundError):
                return MirroredFile(root / _FILE).read(_decode)
        if any((root / "build").exists() for root in roots):  # 0.2.0 always creates this directory
            return _STRICT_ORIGIN
        # An engine-id file without that directory means that 0.1.0 created the data root.
        if any((root / "engine-id").exists() for root in roots):
            return Origin(allows_anonymous_tls=True, compatibility_level=CompatibilityLevel.V0_2)
    except (OSError, *DECODE_ERRORS):
        return _STRICT_ORIGIN
    return NEW_ORIGIN


def write_origin(data_root: Path, origin: Origin) -> None:
    """Write origin.json. A failure is only logged; the next startup uses `_STRICT_ORIGIN`."""
    path, content = data_root / _FILE, _encode(origin)
    try:
        MirroredFile(path).write(content)
    except OSError as error:
        log.warning("daemon.origin_not_recorded", path=str(path), error=error.strerror)


def read_default_level() -> CompatibilityLevel:
    """Return the compatibility level in the default data root."""
    return read_origin(Settings().data_root).compatibility_level


async def set_node_level(settings: LiveSettings, level: CompatibilityLevel) -> None:
    """Store the node's compatibility level, and then apply it. Errors: Internal."""
    data_root = settings.current.data_root

    def write() -> None:
        origin = msgspec.structs.replace(read_origin(data_root), compatibility_level=level)
        MirroredFile(data_root / _FILE).write(_encode(origin))

    try:
        await asyncio.to_thread(write)
    except OSError as error:
        raise Internal(f"cannot write {data_root / _FILE}: {error.strerror}") from error
    settings.compatibility_level = level


async def follow_cluster_level(settings: LiveSettings, name: str) -> None:
    """Adopt the cluster's compatibility level, given by name.

    An empty name is ignored, and an unknown level is treated as the newest known level.
    """
    if not name:
        return
    level = _parse_level(name)
    if level is not settings.compatibility_level:
        try:
            await set_node_level(settings, level)
        except Internal as error:  # apply it anyway; the managers resend it after a restart
            settings.compatibility_level = level
            log.warning("daemon.origin_not_recorded", error=error.message)


def _parse_level(name: str) -> CompatibilityLevel:
    return CompatibilityLevel(name) if name in [*CompatibilityLevel] else NEWEST_LEVEL


def _encode(origin: Origin) -> bytes:
    fields = msgspec.structs.asdict(origin)
    if CompatibilityLevel.V0_4.is_below(level := origin.compatibility_level):
        fields |= {"compatibility_level": CompatibilityLevel.V0_4, "newer_level": level}
    return msgspec.json.encode(fields)


def _decode(content: bytes) -> Origin:
    fields = msgspec.structs.asdict(msgspec.json.decode(content, type=_OriginFile))
    if newer_level := fields.pop("newer_level"):
        fields["compatibility_level"] = _parse_level(newer_level)
    return Origin(**fields)


def _list_remapped_roots(data_root: Path) -> list[Path]:
    return sorted(path for path in data_root.glob("*.*") if REMAPPED_ROOT_NAME.fullmatch(path.name))
