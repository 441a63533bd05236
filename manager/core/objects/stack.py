"""Revisions of stacks. The newest revision of a stack also holds the state of its deploy."""

from __future__ import annotations

from msgspec import Struct, field

from api.types.access import Entitlement
from api.types.cluster_networks import NetworkSpec
from api.types.services import ServiceSpec
from api.types.stacks import DeployState, FailedTask, StackDefaults
from manager.core.objects.meta import StoredObject


class SavedService(Struct, frozen=True, gc=False):
    """A service's spec and credentials. The spec names its networks, which may be created again."""

    spec: ServiceSpec
    registry_auth: str = ""


class SavedContent(Struct, frozen=True, gc=False):
    """A version of a secret or config, by id, and its labels. The data stays in that object."""

    id: str
    labels: dict[str, str]


class StackSnapshot(Struct, frozen=True, kw_only=True, gc=False):
    """The objects of a stack at one time, from which a rollback restores them."""

    services: dict[str, SavedService] = field(default_factory=dict)
    networks: list[NetworkSpec] = field(default_factory=list)
    contents: list[SavedContent] = field(default_factory=list)


class WatchedService(Struct, frozen=True, gc=False):
    """A service that a deploy waits for, and the spec version that the deploy gave it."""

    id: str
    name: str
    spec_version: int


class StackRevision(StoredObject, frozen=True, kw_only=True):
    """One deploy of a stack. `number` counts the stack's revisions from 1.

    snapshot:  the stack as deployed; empty once the deploy has failed.
    errors:    the errors of the tasks that made the deploy fail.
    failed_tasks:  some of those tasks, with their last output.
    defaults:  the stack's defaults from this revision on, whatever its result.

    The other fields are cleared when the deploy ends:

    baseline:     the objects as they were before the deploy; only the services in `watched`.
    ready_ids:    the watched services that have become ready.
    created_ids:  the objects that the deploy has created, and that a rollback removes.
    pruned_ids:   the objects to remove once the deploy has succeeded.
    entitlements: those of a restricted author, which limit the deploy's later writes; else None.
    progress_ns:  when the state last changed, or a service became ready.
    deadline_ns:  the longest time without progress.
    """

    stack: str = ""
    number: int = 0
    author: str = ""
    summary: str = ""
    message: str = ""
    commit: str = ""
    state: DeployState = DeployState.DEPLOYING
    reason: str = ""
    errors: list[str] = field(default_factory=list)
    failed_tasks: list[FailedTask] = field(default_factory=list)
    snapshot: StackSnapshot = field(default_factory=StackSnapshot)
    baseline: StackSnapshot = field(default_factory=StackSnapshot)
    watched: list[WatchedService] = field(default_factory=list)
    ready_ids: list[str] = field(default_factory=list)
    created_ids: list[str] = field(default_factory=list)
    pruned_ids: list[str] = field(default_factory=list)
    progress_ns: int = 0
    deadline_ns: int = 0
    entitlements: list[Entitlement] | None = None
    defaults: StackDefaults = StackDefaults.V0_3
