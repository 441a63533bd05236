"""Per-request views of the container, volume and network stores for a restricted user.

Each view shares all state with the node's store. It lists only the objects on which the user may
perform the request's verb, refuses references to other objects, and rejects new objects in stacks
that are not the user's. A route or an operation that omits a check therefore fails closed.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from engine.access.names import is_visible
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.store import ContainerStore
from engine.images.access.views import list_scopes, restrict_to_scopes
from engine.networks.env import NetworksEnv
from engine.networks.predefined import PREDEFINED_NAMES
from engine.networks.record import NetworkRecord
from engine.networks.store import NetworkStore
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord
from engine.volumes.store import VolumeStore
from skep.api.access.operation import Action
from skep.api.access.rights import MissingRight, Rights
from skep.api.errors import NoSuchContainer, PermissionDenied

_LISTED_OBJECT_VERBS: Final = frozenset({"list", "inspect", "create"})
"""Verbs that are also allowed on shared objects, which an access scope lists but does not own.

`create` is included because it returns the existing object.
"""


def restrict_containers(env: ContainersEnv, rights: Rights, verb: Action) -> ContainersEnv:
    """Restrict `env` to the containers on which the user may perform `verb`, and their images."""
    images = restrict_to_scopes(env.images, rights, list_scopes(rights, verb, "container"))
    return replace(env, store=ScopedContainerStore(env.store, rights, verb), images=images)


def restrict_volumes(env: VolumesEnv, rights: Rights, verb: Action) -> VolumesEnv:
    """Restrict `env` to the volumes on which the user may perform `verb`."""
    return replace(env, store=ScopedVolumeStore(env.store, rights, verb))


def restrict_networks(env: NetworksEnv, rights: Rights, verb: Action) -> NetworksEnv:
    """Restrict `env` to the networks on which the user may perform `verb`."""
    return replace(env, store=ScopedNetworkStore(env.store, rights, verb))


class ScopedContainerStore(ContainerStore):
    """A view of the containers that a user may access.

    `get` and `find` are not filtered: their full ids come from records, never from a request.
    """

    __slots__ = ("_rights", "_store", "_verb")

    def __init__(self, store: ContainerStore, rights: Rights, verb: Action) -> None:
        self.__dict__ = vars(store)
        self._store, self._rights, self._verb = store, rights, verb

    @property
    def unfiltered(self) -> ContainerStore:
        """The underlying, unfiltered store."""
        return self._store

    def all(self) -> list[ContainerRecord]:
        """Return the user's containers."""
        return self._store.select(self._rights.get_stacks(self._verb, "container"))

    def resolve(self, ref: str) -> ContainerRecord:
        """Find a container. Errors: MissingRight, NoSuchContainer, AmbiguousPrefix."""
        record = self._store.resolve(ref)
        if self._verb == "list" and not self._rights.allows("list", "container", record.stack):
            raise NoSuchContainer(ref)
        self._rights.require(self._verb, "container", record.stack, ref)
        return record

    async def write(self, record: ContainerRecord) -> None:
        """Persist a record. A new one must have passed admission. Errors: PermissionDenied."""
        if self._verb == "create":
            self._rights.require("create", "container", record.stack)
            if not record.is_restricted:
                raise PermissionDenied(f"the container {record.name} has not passed admission")
        await self._store.write(record)


class ScopedVolumeStore(VolumeStore):
    """A view of the volumes that a user may access."""

    __slots__ = ("_rights", "_store", "_verb")

    def __init__(self, store: VolumeStore, rights: Rights, verb: Action) -> None:
        self.__dict__ = vars(store)
        self._store, self._rights, self._verb = store, rights, verb

    @property
    def unfiltered(self) -> VolumeStore:
        """The underlying, unfiltered store."""
        return self._store

    def all(self) -> list[VolumeRecord]:
        """Return the user's volumes, sorted by name."""
        return [*filter(self._allows, self._store.all())]

    def find(self, name: str) -> VolumeRecord | None:
        """Return the named volume, or None if it does not exist. Errors: MissingRight."""
        record = self._store.find(name)
        if record is not None and not self._allows(record):
            raise MissingRight(self._rights.user, self._verb, "volume", f"on {name}")
        return record

    async def put(self, record: VolumeRecord) -> None:
        """Store a record. Only local volumes require a permission. Errors: MissingRight."""
        if record.is_local:
            self._rights.require(self._verb, "volume", record.stack, record.name)
        await self._store.put(record)

    def _allows(self, record: VolumeRecord) -> bool:
        if self._verb in _LISTED_OBJECT_VERBS:
            return is_visible(self._rights, self._verb, "volume", record.name, record.stack)
        return self._rights.allows(self._verb, "volume", record.stack)


class ScopedNetworkStore(NetworkStore):
    """A view of the networks that a user may access. Everyone may read the predefined networks."""

    __slots__ = ("_rights", "_store", "_verb")

    def __init__(self, store: NetworkStore, rights: Rights, verb: Action) -> None:
        self.__dict__ = vars(store)
        self._store, self._rights, self._verb = store, rights, verb

    @property
    def unfiltered(self) -> NetworkStore:
        """The underlying, unfiltered store."""
        return self._store

    def all(self) -> list[NetworkRecord]:
        """Return the user's networks, oldest first."""
        return [*filter(self._allows, self._store.all())]

    def get(self, ref: str) -> NetworkRecord:
        """Return a network. Errors: MissingRight, NoSuchNetwork, AmbiguousPrefix."""
        record = self._store.get(ref)
        if not self._allows(record):
            raise MissingRight(self._rights.user, self._verb, "network", f"on {record.name}")
        return record

    async def put(self, record: NetworkRecord) -> None:
        """Store a network. Errors: MissingRight."""
        self._rights.require(self._verb, "network", record.stack, record.name)
        await self._store.put(record)

    def _allows(self, record: NetworkRecord) -> bool:
        if self._verb in _LISTED_OBJECT_VERBS:
            return record.name in PREDEFINED_NAMES or is_visible(
                self._rights, self._verb, "network", record.name, record.stack
            )
        return self._rights.allows(self._verb, "network", record.stack)
