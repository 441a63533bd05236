"""The stored record of a volume."""

from __future__ import annotations

from msgspec import Struct, field

from engine.core.owners import find_labelled_stack


class VolumeRecord(Struct, frozen=True, kw_only=True):
    """A stored volume; `created` is RFC 3339 in UTC, in whole seconds.

    `labels` is None if the request had none, which `docker volume inspect` shows as null.
    `removing` is persisted before the directory is deleted, so that an interrupted removal is
    finished at the next startup.
    """

    name: str
    created: str
    labels: dict[str, str] | None = None
    options: dict[str, str] = field(default_factory=dict)
    removing: bool = False
    owner: str = ""

    @property
    def stack(self) -> str:
        """The stack that owns the volume; "" if there is none."""
        return self.owner or find_labelled_stack(self.labels)
