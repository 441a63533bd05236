"""Standby copies, which keep the data of volumes on a second node."""

from __future__ import annotations

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject


class CopiedVolume(Struct, frozen=True, kw_only=True):
    """A volume in a standby copy.

    is_dump:      the copy has the output of the volume's dump command, not its files.
    is_outdated:  the volume has other data by now, so nothing may start on this copy.
    """

    name: str
    owner: str = ""
    is_dump: bool = False
    is_outdated: bool = False


class StandbyCopy(StoredObject, frozen=True, kw_only=True):
    """The copy of volumes that share a home. Other volumes, or another node, get a new copy.

    dump_node_id:  the node that stages its dumps; "" if it has none.
    time_ns:       the start of a recent complete pass; 0 before the first. The node knows the last.
    error:         why its passes fail, as of `failed_ns`; "" while they work.
    is_rejected:   the error is at its node, such as a full disk, so another node may do better.
    """

    owner: str = ""
    node_id: str = ""
    dump_node_id: str = ""
    volumes: list[CopiedVolume] = field(default_factory=list)
    time_ns: int = 0
    error: str = ""
    failed_ns: int = 0
    is_rejected: bool = False

    @property
    def is_outdated(self) -> bool:
        """Whether the copy only waits for its deletion."""
        return all(volume.is_outdated for volume in self.volumes)
