"""The machine that runs a node, its disk's last confirmed state, and its refused clones."""

from __future__ import annotations

from msgspec import Struct

from manager.state.objects.meta import StoredObject


class DiskMark(Struct, frozen=True, gc=False):
    """A number that a node has synced to its disk, and the time at which the leader issued it."""

    number: int = 0
    time_ns: int = 0


class Clone(Struct, frozen=True, kw_only=True, gc=False):
    """A refused machine with a copy of the node's disk."""

    address: str
    hostname: str = ""


class NodeMachine(StoredObject, frozen=True, kw_only=True):
    """The machine that has last registered as a node; the id is the node's.

    former_address:  the node's address before it last booted with another one.
    mark:            the last one that the machine has confirmed. The leader may know a later one.
    highest_mark:    the highest number that any disk of the node has confirmed.
    """

    boot_id: str = ""
    former_address: str = ""
    mark: DiskMark = DiskMark()
    highest_mark: int = 0
    clones: tuple[Clone, ...] = ()
