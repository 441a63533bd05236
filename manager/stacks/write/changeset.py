"""Collect the changes, warnings and errors that arise while a stack is written."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field

from manager.rollouts.collector import RolloutCollector
from manager.stacks.rules import StackRules, read_rules
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.preview import Preview
from manager.state.objects.service import Service
from manager.state.objects.stack import (
    DeployCleaning,
    DeployCopy,
    DeployStep,
    StackRevision,
    StackSnapshot,
    WatchedService,
)
from manager.state.queries.stacks import find_latest, list_revisions
from skep.api.errors import SkepError, strip_rpc_prefix
from skep.api.types.environments import StackEnvironment
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.plan_notes import PlanNote
from skep.api.types.stacks import (
    NAMESPACE_LABEL,
    DeployState,
    FieldChange,
    StackChange,
    StackDefaults,
    StackProject,
)


def describe_rejection(kind: str, name: str, error: SkepError) -> str:
    """Format the error message for a rejected stack object."""
    return f"{kind} {name}: {strip_rpc_prefix(error.message)}"


@dataclass(slots=True)
class Changeset:
    """The writes to one stack in one transaction, which must not commit if there are `errors`.

    errors:      the error messages of rejected objects.
    watched:     the services to wait for.
    pruned_ids:  the objects to remove once the deploy has succeeded.
    adopted:     the new claims, which pin existing volumes and data copies to their nodes.
    successors:  for each renamed service, the new services that get its data or its addresses.
    base_number: the stack's last deployed revision before these writes.
    admit:       authorizes one object's writes when they are made outside an API request.
    defaults:    the version of the stack's defaults, which is stored in the new revision.
    restores_secrets:  whether to restore earlier secret values; if None, `defaults` decides.
    replaced:    the in-progress deploy that this one supersedes.
    steps:       the steps of a multi-step deploy.
    target:      the stack's final state, if some writes are deferred to later steps.
    cause:       why a deploy is undone, for the rollouts that this aborts.
    notes:       an object and a text for each guard that stays or returns when a deploy is undone.
    plan_notes:  the guesses, and the differences from Compose, that the plan shows.
    kept_ids:    the secrets and configs that guards name, which stay when a deploy is undone.
    changed_databases:  the database services that get another password.
    unfilled:    the claims of an earlier deploy's data copies, which this deploy gives up.
    """

    tx: Transaction
    stack: str
    author: str
    collector: RolloutCollector | None = None
    changes: list[StackChange] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    watched: list[WatchedService] = field(default_factory=list)
    created_ids: list[str] = field(default_factory=list)
    pruned_ids: list[str] = field(default_factory=list)
    admit: Callable[[], None] = lambda: None
    adopted: list[Claim] = field(default_factory=list)
    successors: dict[str, list[str]] = field(default_factory=dict)
    base_number: int = field(init=False)
    hazards: list[Hazard] = field(default_factory=list)
    restores_secrets: bool | None = None
    skips_canary: bool = False
    replaced: StackRevision | None = None
    rules: StackRules = field(init=False)
    project: StackProject | None = field(init=False)
    environment: StackEnvironment | None = field(init=False)
    preview: Preview | None = field(init=False)
    steps: list[DeployStep] = field(default_factory=list)
    target: StackSnapshot | None = None
    cause: str = ""
    notes: list[tuple[str, str]] = field(default_factory=list)
    plan_notes: list[PlanNote] = field(default_factory=list)
    kept_ids: set[str] = field(default_factory=set)
    changed_databases: list[str] = field(default_factory=list)
    copies: list[DeployCopy] = field(default_factory=list)
    cleaning: DeployCleaning | None = None
    unfilled: list[Claim] = field(default_factory=list)

    def __post_init__(self) -> None:
        # Read this first: after any write, a new stack looks as if Docker had created it.
        self.rules = read_rules(self.tx, self.stack)
        latest = find_latest(self.tx, self.stack)
        self.project = None if latest is None else latest.project
        self.environment = None if latest is None else latest.environment
        self.preview = None if latest is None else latest.preview
        revisions = reversed(list_revisions(self.tx, self.stack))
        self.base_number = next((r.number for r in revisions if r.state is DeployState.DEPLOYED), 0)

    @property
    def defaults(self) -> StackDefaults:
        """The stack's defaults."""
        return self.rules.defaults

    @contextmanager
    def attempt(self, kind: str, name: str) -> Iterator[None]:
        """Run the writes for one object. If they are rejected, undo them and record the error."""
        try:
            with self.tx.savepoint():
                yield
                self.admit()
        except SkepError as error:
            self.errors.append(describe_rejection(kind, name, error))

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

    def warn(self, kind: str, name: str, warnings: Iterable[str]) -> None:
        """Record the warnings about an object."""
        self.warnings += [f"{kind} {name}: {warning}" for warning in warnings if warning]

    def list_hazards(self) -> list[Hazard]:
        """Return each hazard once, the most severe kind first.

        A name includes the deployed revision, so a flag left in a script accepts nothing later.
        """
        hazards = (
            h.as_blocking(h.Name, self.base_number, stack=self.stack) if h.Name else h
            for h in self.hazards
        )
        kinds = [kind.value for kind in HazardKind]
        return sorted(dict.fromkeys(hazards), key=lambda hazard: kinds.index(hazard.Kind))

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
