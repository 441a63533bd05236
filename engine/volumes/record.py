"""The stored record of a volume."""

from __future__ import annotations

from msgspec import Struct, field

from engine.core.owners import find_labelled_stack
from engine.core.volume import DRIVER
from skep.process.times import SECOND_NS, to_api_time


class VolumeRecord(Struct, frozen=True, kw_only=True):
    """A stored volume; `created` is RFC 3339 in UTC, in whole seconds.

    `labels` is None if the request had none, which `docker volume inspect` shows as null.
    `removing` is persisted before the directory is deleted, so that an interrupted removal is
    finished at the next startup.

    Only for the volumes of plugins:
    mounts:        the path of each container's mount; "" until the Mount call returns.
    is_tentative:  the record only mirrors the plugin's list, and is deleted with its volume. The
                   volume was discovered and never mounted, or is being created or removed.
    """

    name: str
    created: str
    labels: dict[str, str] | None = None
    options: dict[str, str] = field(default_factory=dict)
    removing: bool = False
    owner: str = ""
    driver: str = DRIVER
    scope: str = "local"
    mounts: dict[str, str] = field(default_factory=dict)
    is_tentative: bool = False

    @property
    def is_local(self) -> bool:
        """Whether the volume has the built-in driver."""
        return self.driver == DRIVER

    @property
    def stack(self) -> str:
        """The stack that owns the volume; "" if there is none."""
        return self.owner or find_labelled_stack(self.labels)


def format_created(time_ns: int) -> str:
    """Format a time for the `created` field."""
    return to_api_time(time_ns // SECOND_NS * SECOND_NS)
