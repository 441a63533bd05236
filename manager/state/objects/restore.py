"""The parameters and the progress of a restore, which its `VolumeOperation` stores."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.volume_steps import Snapshot


class DumpLoad(Struct, frozen=True, kw_only=True):
    """A command that loads a dump, in a one-off task of a service.

    target:   the path at which the service mounts the volume.
    task_id:  "" until the dump has been fetched.
    """

    service_id: str
    slot: int
    target: str
    command: str
    task_id: str = ""


class RestoredVolume(Struct, frozen=True, kw_only=True):
    """A volume and the source of its data: a snapshot in a repository, or a kept copy.

    repository:   the name of the repository's secret.
    may_replace:  the target node may have a volume of this name, which it then keeps as a copy.
    is_staged:    the staging volume has the complete data.
    """

    name: str
    owner: str = ""
    labels: dict[str, str] = field(default_factory=dict)
    repository: str = ""
    snapshot: Snapshot | None = None
    copy: str = ""
    load: DumpLoad | None = None
    may_replace: bool = False
    is_staged: bool = False


class Restore(Struct, frozen=True, kw_only=True):
    """The volumes of a restore.

    new_claim_ids:   the claims that the restore has created. A failure removes them.
    given_up:        the volumes and folders that leave their claims, and so start empty.
    recovered_node:  the name of the source node, if it is recovered, or was down at the start.
    is_source_lost:  the restore relies on the loss of its source node, and fails if that returns.
    is_installing:   the target node may have installed some of the volumes.
    """

    volumes: list[RestoredVolume] = field(default_factory=list)
    new_claim_ids: list[str] = field(default_factory=list)
    given_up: list[str] = field(default_factory=list)
    recovered_node: str = ""
    is_source_lost: bool = False
    is_installing: bool = False
