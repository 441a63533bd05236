"""Stored stack revisions. A stack's newest revision also holds the state of its deploy.

A *baseline* is a snapshot of the stack from before a deploy, which a rollback restores.
"""

from __future__ import annotations

from msgspec import Struct, field
from msgspec.structs import replace

from manager.state.objects.major_upgrade import UpgradePlan
from manager.state.objects.meta import StoredObject
from manager.state.objects.preview import Preview
from manager.state.objects.restore import CopyOrigin, RestoredVolume
from manager.state.objects.service import ImageCheck
from skep.api.types.auth.access import Entitlement
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.deploys.environments import StackEnvironment
from skep.api.types.deploys.stacks import (
    DeployPhase,
    DeployState,
    FailedTask,
    StackDefaults,
    StackDeployRequest,
    StackProject,
    WatchState,
    parse_restored_number,
)
from skep.api.types.services import ServiceSpec


class SavedService(Struct, frozen=True, gc=False):
    """A service's spec and credentials. Networks are referenced by name: they may be recreated."""

    spec: ServiceSpec
    registry_auth: str = ""


class SavedContent(Struct, frozen=True, gc=False):
    """The id and labels of a secret or config version. Its data is not copied.

    replaced_ns: when a later step of the deploy replaced this version; set only in a baseline.
    """

    id: str
    labels: dict[str, str]
    replaced_ns: int = 0


class StackSnapshot(Struct, frozen=True, kw_only=True, gc=False):
    """A stack's objects at one point in time. `contents` are its secrets and configs."""

    services: dict[str, SavedService] = field(default_factory=dict)
    networks: list[NetworkSpec] = field(default_factory=list)
    contents: list[SavedContent] = field(default_factory=list)


class FormerCredential(Struct, frozen=True, gc=False):
    """The digest of a credential that a service had in a plain variable. Never expose it."""

    service: str
    variable: str
    digest: bytes


class WatchedService(Struct, frozen=True, gc=False):
    """A service that a deploy waits for, and the spec version that the deploy gave it."""

    id: str
    name: str
    spec_version: int


class ImagePull(Struct, frozen=True, kw_only=True, gc=False):
    """A service's new image, and the nodes that pull it before the deploy changes anything.

    needs_all: the service runs a task on each of these nodes, so the pull must succeed on all.
    """

    service: str
    image: str
    registry_auth: str = ""
    owner: str = ""
    confinement: Confinement = Confinement.NONE
    node_ids: tuple[str, ...] = ()
    needs_all: bool = False

    @property
    def task_name(self) -> str:
        """The service name of the tasks that pull the image."""
        return f"{self.service}-pull"


class DeployBackup(Struct, frozen=True, kw_only=True, gc=False):
    """A volume to back up before a deploy, the service that shows its progress, and its secret."""

    volume: str
    service: str
    repository: str


class DeployCopy(Struct, frozen=True, kw_only=True, gc=False):
    """New volumes that one operation fills. `service` shows its progress, and loads its dump."""

    service: str
    node_id: str
    volumes: list[RestoredVolume]
    origin: CopyOrigin


class DeployCleaning(Struct, frozen=True, kw_only=True, gc=False):
    """The jobs that clean the data copies of some claims, and all services that they depend on."""

    jobs: list[str]
    dependencies: list[str]
    claim_ids: list[str]


class DeployStep(Struct, frozen=True, gc=False):
    """One step of a deploy. It ends once its services are ready, or its other work is done.

    writes:        the part of the deploy request that this step applies; None once it is applied.
    pending:       the services in `writes` at the time of the request. New services have no id.
    image_checks:  the trust policy's results for these services, by name.
    cleaning:      set in the steps of the cleaning jobs and of their dependencies.
    upgrades:      databases whose volume operations write the specs of a later step in advance.
    """

    phase: DeployPhase
    services: list[str]
    pulls: list[ImagePull] = field(default_factory=list)
    writes: StackDeployRequest | None = None
    pending: list[WatchedService] = field(default_factory=list)
    image_checks: dict[str, ImageCheck] = field(default_factory=dict)
    backups: list[DeployBackup] = field(default_factory=list)
    copies: list[DeployCopy] = field(default_factory=list)
    cleaning: DeployCleaning | None = None
    upgrades: list[UpgradePlan] = field(default_factory=list)

    @property
    def cleaning_jobs(self) -> list[str]:
        """The cleaning jobs that the step runs."""
        return [name for name in self.services if self.cleaning and name in self.cleaning.jobs]


class WatchPeriod(Struct, frozen=True, kw_only=True, gc=False):
    """The time after a successful deploy in which a failure rolls the release back.

    ends_ns:  the planned end while the period lasts, and then the actual end.
    """

    started_ns: int
    ends_ns: int
    state: WatchState = WatchState.WATCHING
    reason: str = ""


class StackRevision(StoredObject, frozen=True, kw_only=True):
    """One deploy of a stack. `number` counts the stack's revisions from 1.

    snapshot:  the stack as deployed; empty once the deploy has failed.
    errors:    the errors of the tasks that made the deploy fail.
    failed_tasks:  some of those tasks, with their last output.
    defaults:  the release whose default settings now apply to the stack, even if the deploy fails.
    project:   client-supplied metadata about the stack's files; also kept if the deploy fails.
    environment:  the environment that the stack runs; also kept if the deploy fails.
    preview:   set if the stack expires; only that of the newest revision is current.
    step:      the step that the deploy is in, or ended in; None for a single-step deploy, and
               before the first step of a multi-step deploy.
    judges_release:  a rollout waits, and fails, for the other services of the deploy.
    watch_ns:  the length of the watch period that follows a success; 0 for none.
    watch:     that period, once it has begun.
    former_credentials:  those of the deleted revisions, by which a deploy recognizes an old file.
    image_commits:  the commits that are known to give these images; a promotion compares them.
    shown_notes:  the digests of the plan's notes that this deploy or an earlier one has shown.

    The other fields are cleared when the deploy ends. Those that a rollback needs are kept until
    the end of the watch period:

    baseline:     the objects as they were before the deploy, excluding unchanged services.
    next_steps:   the steps that have not begun.
    watched:      the services that the deploy waits for.
    ready_ids:    the watched services that have become ready.
    created_ids:  the objects that the deploy has created, and that a rollback removes.
    inherited_names:  services written by a superseded deploy, which a rollback also restores.
                  In the watch period, all services that the deploy has written or pruned.
    known_failures:  by service name, the errors that a service had before the deploy.
    changed_databases:  the database services to which the deploy gives another password.
    keeps_credentials:  whether a rollback keeps the new credentials; None if no user has chosen.
    pruned_ids:   the objects to remove once the deploy has succeeded.
    entitlements: the author's permissions, checked at each later write; None if unrestricted.
    confinement:  the task restrictions for services that a restricted user creates or updates.
    progress_ns:  when the state last changed, or a service became ready.
    deadline_ns:  the progress deadline: how long the deploy may go without progress.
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
    inherited_names: list[str] = field(default_factory=list)
    pruned_ids: list[str] = field(default_factory=list)
    progress_ns: int = 0
    deadline_ns: int = 0
    entitlements: list[Entitlement] | None = None
    defaults: StackDefaults = StackDefaults.V0_3
    project: StackProject | None = None
    step: DeployStep | None = None
    next_steps: list[DeployStep] = field(default_factory=list)
    confinement: Confinement = Confinement.NONE
    judges_release: bool = False
    known_failures: dict[str, list[str]] = field(default_factory=dict)
    watch_ns: int = 0
    watch: WatchPeriod | None = None
    former_credentials: list[FormerCredential] = field(default_factory=list)
    image_commits: list[str] = field(default_factory=list)
    shown_notes: list[str] = field(default_factory=list)
    changed_databases: list[str] = field(default_factory=list)
    keeps_credentials: bool | None = None
    environment: StackEnvironment | None = None
    preview: Preview | None = None

    @property
    def restored_number(self) -> int:
        """The revision that this one has restored; 0 unless it is a rollback."""
        return parse_restored_number(self.summary)

    @property
    def is_watched(self) -> bool:
        """Whether the revision is in its watch period."""
        return self.watch is not None and self.watch.state is WatchState.WATCHING

    @property
    def pulls(self) -> list[ImagePull]:
        """The image pulls of the current step."""
        return [] if self.step is None else self.step.pulls

    @property
    def backups(self) -> list[DeployBackup]:
        """The backups of the current step."""
        return [] if self.step is None else self.step.backups

    @property
    def has_pending_writes(self) -> bool:
        """Whether a step that has not begun will change the stack."""
        return any(step.writes is not None for step in self.next_steps)

    def advance_to_next_step(self) -> StackRevision:
        """Return a copy of the revision in which the next step is the current step."""
        return replace(self, step=self.next_steps[0], next_steps=self.next_steps[1:])
