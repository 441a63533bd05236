"""The input of all checks: a stack before and after a change."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import Flag, auto

from msgspec import Struct

from manager.services.core.backup_settings import BackupSettings
from manager.stacks.core.members import Specs
from manager.stacks.core.remarks import Remark
from manager.stacks.rules import StackRules
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.databases import find_reported_image
from manager.state.queries.volume_ids import VolumeID
from skep.api.types.deploys.stacks import StackChange, StackDeployRequest, TaskForecast
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.services import ServiceSpec


class Operation(Flag):
    """The changes that have a plan."""

    DEPLOY = auto()
    ROLLBACK = auto()
    ABORT = auto()


class Forecast(Struct, frozen=True):
    """The result of the scheduler's dry run. It has no ids, since each plan creates others.

    tasks:    the effect on each service's tasks, by name.
    remarks:  on the tasks that would start without their data, or beside another writer.
    """

    tasks: Mapping[str, TaskForecast]
    remarks: Sequence[Remark]


class Comparison(Struct, frozen=True, kw_only=True):
    """A change that is written tentatively in `tx`.

    request:      for a rollback, a request without objects.
    before:       for a service in a rollout, its stable spec.
    after:        without the services that the change removes.
    watched:      the services that the change waits for.
    successors:   for each renamed service, the new services that get its data or its addresses.
    old_backups:  the settings of the volumes' backups before the change.
    """

    tx: Transaction
    stack: str
    rules: StackRules
    operation: Operation
    request: StackDeployRequest
    restores_secrets: bool | None
    before: Specs
    after: Specs
    changes: Sequence[StackChange]
    watched: Sequence[Service]
    created_ids: Collection[str]
    pruned_ids: Collection[str]
    pruned_names: Collection[str]
    successors: Mapping[str, Sequence[str]]
    old_backups: Mapping[VolumeID, BackupSettings]
    forecast: Forecast

    @property
    def declared_names(self) -> list[str]:
        """The services that the deploy's file has."""
        return [spec.Name for spec in self.request.Spec.Services]

    def find_image(self, spec: ServiceSpec) -> ImageSettings | None:
        """Return the settings of a service's image; None if no task or client has read them."""
        return find_reported_image(self.tx, spec) or self.request.Images.get(spec.Name)

    def iter_updates(self) -> Iterator[tuple[ServiceSpec, ServiceSpec]]:
        """Yield the old and new spec of each service that changes, also under a new name."""
        for name, old in self.before.items():
            new = self.after.get(self.successors.get(name, [name])[0])
            if new is not None and new != old:
                yield old, new
