"""Configs: non-sensitive files for services."""

from __future__ import annotations

from msgspec import field

from manager.state.objects.meta import StoredObject
from manager.state.objects.secret import VersionRecord
from skep.api.types.configs import ConfigSpec


class Config(StoredObject, frozen=True, kw_only=True):
    """One version of a config. The fields have the same meaning as in `Secret`."""

    spec: ConfigSpec = field(default_factory=ConfigSpec)
    records: list[VersionRecord] = field(default_factory=list)
    last_removed_number: int = 0
    owner: str = ""
