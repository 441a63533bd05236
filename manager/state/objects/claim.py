"""Claims, which pin a volume, a bind mount, or a stateful slot and its volumes to a node."""

from __future__ import annotations

import re

from msgspec import Struct, field

from manager.state.objects.meta import StoredObject, derive_id
from manager.state.objects.restore import RestorePoint
from skep.api.types.data.replication import MemberRole


def claim_id(service_name: str, slot: int) -> str:
    """Return the id of a slot's claim. A new service with the same name has the same claims."""
    return derive_id(f"{service_name.lower()}.{slot}")


def source_claim_id(realm: str, source: str) -> str:
    """Return the id of the claim on a mount source; `realm` is a stack or service name."""
    return derive_id(f"{realm}/{source}")


class FirstStart(Struct, frozen=True, kw_only=True, gc=False):
    """The task that initializes a new database in `source`, until that task is ready.

    started_ns:   when its process started; 0 before that.
    has_crashed:  it has ended by itself, and was not stopped or killed.
    """

    source: str
    service_name: str
    task_id: str
    started_ns: int = 0
    has_crashed: bool = False


class DataCopy(Struct, frozen=True, kw_only=True, gc=False):
    """The origin of a volume that a deploy fills from another stack's `volume`.

    time_ns:  when the source was read; 0 until the copy is installed.
    """

    volume: str
    time_ns: int = 0
    needs_cleaning: bool = False


class Setback(Struct, frozen=True, kw_only=True):
    """The time span whose writes a home lacks, because its node's disk has gone back.

    from_ns, to_ns:  the times of the disk's mark (0 without one), and of the last confirmed mark.
    snapshots:       by volume, its last backup, if that was made after `from_ns`.
    """

    from_ns: int
    to_ns: int
    found_ns: int
    snapshots: dict[str, str] = field(default_factory=dict)


class Claim(StoredObject, frozen=True, kw_only=True):
    """The binding of one slot, or of one mount source (a volume or a host path), to a node.

    hostname:  the node's name, kept for messages after the node has been removed.
    volumes:   the volumes that the slot's containers have mounted; empty until the first mount.
    owner:     the service's stack, stored here because the claim outlives the service.
    source:    the volume name or the bind mount path; "" in a slot's claim. If it is set,
               `service_name` is the first service to mount it, and `slot` is 0 unless the volume
               is anonymous.
    reserved:  the volumes of an assigned task that no container has mounted yet.
    restores:  the last restore of each volume, which a recovery must not undo.
    last_role:   the slot's role when its replication group last had a primary; None if no member.
    generation:  the time at which a replication group last ended on `source`; 0 if none has.
    architecture:  of the node on which a declared database last ran on the data; else "".
    only_task_id:  for a volume of an image, the only task that has run well with it; "" while none
                   has, and None once several have.
    setback:   set until a user has accepted or replaced the older data.
    password_digests:  by variable, of the passwords that a recipe has set in the data, the present
                       one last; None if no database is recorded. Never expose them.

    A claim with a source but no node is a tombstone: it records that the claim was released, so
    that older copies of the data are not adopted again.
    """

    service_name: str = ""
    slot: int = 0
    node_id: str = ""
    hostname: str = ""
    volumes: list[str] = field(default_factory=list)
    owner: str = ""
    source: str = ""
    reserved: list[str] = field(default_factory=list)
    restores: dict[str, RestorePoint] = field(default_factory=dict)
    first_start: FirstStart | None = None
    last_role: MemberRole | None = None
    generation: int = 0
    data_copy: DataCopy | None = None
    architecture: str = ""
    only_task_id: str | None = None
    setback: Setback | None = None
    password_digests: dict[str, list[bytes]] | None = None

    @property
    def is_provisional(self) -> bool:
        """Whether the volume is an image's, and has only the data of tasks that never ran well."""
        return self.only_task_id == "" and not self.restores

    @property
    def is_unfilled(self) -> bool:
        """Whether the volume must not be created, because a data copy will fill it."""
        return self.data_copy is not None and not self.volumes

    @property
    def is_uncleaned(self) -> bool:
        """Whether the volume has another stack's data, and its cleaning has yet to succeed."""
        return self.has_unready_copy and not self.is_unfilled

    @property
    def has_unready_copy(self) -> bool:
        """Whether the volume's data copy has yet to be installed or cleaned."""
        return self.data_copy is not None and (self.is_unfilled or self.data_copy.needs_cleaning)

    @property
    def sources(self) -> list[str]:
        """The volumes and bind mount paths that the claim pins to its node."""
        return [*self.volumes, *self.reserved]

    @property
    def realm(self) -> str:
        """The claim's scope: the owning stack, or the service if it has no stack."""
        return self.owner or self.service_name

    @property
    def name(self) -> str:
        """The name of the claim: `<service>.<slot>`, a volume's name, or `<stack>:<path>`."""
        if self.source.startswith("/"):
            return f"{self.realm}:{re.sub('[^A-Za-z0-9_.]', '-', self.source[1:])}"
        return self.source or f"{self.service_name}.{self.slot}"
