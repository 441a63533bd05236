"""The stored record of a volume."""

from __future__ import annotations

from msgspec import Struct, field

from engine.core.owners import find_labelled_stack
from engine.core.volume import DRIVER
from skep.api.labels.table.services import VOLUME_CLAIM, VOLUME_COPY_OF, VOLUME_STAGING
from skep.process.times import SECOND_NS, to_api_time


class VolumeRecord(Struct, frozen=True, kw_only=True):
    """A stored volume; `created` is an RFC 3339 timestamp in UTC, truncated to seconds.

    `labels` is None if the request had none, which `docker volume inspect` shows as null.
    `removing` is persisted before the directory is deleted, so that an interrupted removal is
    finished at the next startup. `renamed_from` does the same for a rename.
    `sequence` is that of the last move or restore that has installed or retired this data.

    These fields apply only to plugin volumes:
    mounts:        the path of each container's mount; "" until the Mount call returns.
    is_tentative:  the volume was discovered but never mounted, or is being created or removed.
                   Such a record is dropped once the plugin no longer lists the volume.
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
    renamed_from: str = ""
    sequence: int = 0

    @property
    def is_claimed(self) -> bool:
        """Whether the volume has a home, so that an empty one must not take its place unasked."""
        return VOLUME_CLAIM.name in (self.labels or {})

    @property
    def is_local(self) -> bool:
        """Whether the volume uses the built-in `local` driver."""
        return self.driver == DRIVER

    @property
    def stack(self) -> str:
        """The stack that owns the volume; "" if there is none."""
        return self.owner or find_labelled_stack(self.labels)

    @property
    def staging_for(self) -> str:
        """For a staging volume, the id of its operation; otherwise ""."""
        return (self.labels or {}).get(VOLUME_STAGING.name, "")

    @property
    def copy_of(self) -> str:
        """For a copy that a move or a restore has kept, the volume's name; otherwise ""."""
        return (self.labels or {}).get(VOLUME_COPY_OF.name, "")


def format_created(time_ns: int) -> str:
    """Format a time for the `created` field."""
    return to_api_time(time_ns // SECOND_NS * SECOND_NS)
