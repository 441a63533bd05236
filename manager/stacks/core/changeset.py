"""Collect the changes and remarks that arise while a stack is written."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

from manager.rollouts.collector import RolloutCollector
from manager.stacks.core.remarks import Remark, list_errors
from manager.stacks.rules import StackRules
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, WatchedService
from skep.api.errors import SkepError, strip_rpc_prefix
from skep.api.types.deploys.hazards import Hazard
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, FieldChange, StackChange


def describe_rejection(kind: str, name: str, error: SkepError) -> str:
    """Format the error message for a rejected stack object."""
    return f"{kind} {name}: {strip_rpc_prefix(error.message)}"


@dataclass(frozen=True, slots=True)
class Changeset:
    """The writes to one stack in one transaction, which must not commit if there are `errors`.

    Read `rules` first: after any write, a new stack looks as if Docker had created it.

    restores_secrets:  the user's choice between earlier and present credentials, if any.
    replaced:    the deploy in progress that this one supersedes.
    cause:       why a deploy is undone, for the rollouts that this aborts.
    admit:       authorizes one object's writes when they are made outside an API request.

    The writes add to the other fields:

    watched:     the services to wait for.
    pruned_ids:  the objects to remove once the deploy has succeeded.
    adopted:     the new claims, which pin existing volumes and data copies to their nodes.
    successors:  for each renamed service, the new services that get its data or its addresses.
    """

    tx: Transaction
    stack: str
    rules: StackRules
    author: str = ""
    collector: RolloutCollector | None = None
    restores_secrets: bool | None = None
    skips_canary: bool = False
    replaced: StackRevision | None = None
    cause: str = ""
    admit: Callable[[], None] = lambda: None

    changes: list[StackChange] = field(default_factory=list)
    remarks: list[Remark] = field(default_factory=list)
    watched: list[WatchedService] = field(default_factory=list)
    created_ids: list[str] = field(default_factory=list)
    pruned_ids: list[str] = field(default_factory=list)
    adopted: list[Claim] = field(default_factory=list)
    successors: dict[str, list[str]] = field(default_factory=dict)

    @property
    def errors(self) -> list[str]:
        """The messages of the errors so far."""
        return list_errors(self.remarks)

    @contextmanager
    def attempt(self, kind: str, name: str) -> Iterator[None]:
        """Run the writes for one object. If they are rejected, undo them and record the error."""
        try:
            with self.tx.savepoint():
                yield
                self.admit()
        except SkepError as error:
            self.refuse(kind, name, strip_rpc_prefix(error.message))

    def record(
        self,
        kind: str,
        name: str,
        action: str,
        fields: Iterable[FieldChange] = (),
        strategy: str = "",
    ) -> None:
        """Record a change for the plan."""
        self.changes.append(
            StackChange(Kind=kind, Name=name, Action=action, Fields=[*fields], Strategy=strategy)
        )

    def refuse(self, kind: str, name: str, reason: str) -> None:
        """Record an error about an object."""
        self.remarks.append(Remark.error(f"{kind} {name}", reason))

    def warn(self, kind: str, name: str, warnings: Iterable[str]) -> None:
        """Record the warnings about an object."""
        self.remarks.extend(Remark.warning(f"{kind} {name}", text) for text in warnings if text)

    def add_hazards(self, hazards: Iterable[Hazard]) -> None:
        """Record the hazards that the admission of a service has found."""
        self.remarks.extend(map(Remark.from_hazard, hazards))

    def watch(self, service_id: str) -> None:
        """Make the deploy wait for a service to converge on its current spec version."""
        service = self.tx.services.require(service_id)
        self.watched.append(WatchedService(service.id, service.spec.Name, service.spec_version))

    def list_changed_services(self) -> list[Service]:
        """Return the services that were created or updated, in the order of their writes."""
        written = (c.Name for c in self.changes if c.Kind == "service" and c.Action != "remove")
        return [*filter(None, (self.tx.services.find(name=n) for n in dict.fromkeys(written)))]

    def list_pruned_services(self) -> list[str]:
        """Return the names of the services that the deploy removes."""
        return [s.spec.Name for s in filter(None, map(self.tx.services.get, self.pruned_ids))]

    def owns(self, labels: Mapping[str, str]) -> bool:
        """Return whether an object with these labels belongs to the stack."""
        return labels.get(NAMESPACE_LABEL) == self.stack

    def with_namespace(self, labels: Mapping[str, str] | None) -> dict[str, str]:
        """Return `labels` with the stack's namespace label added."""
        return {**(labels or {}), NAMESPACE_LABEL: self.stack}
