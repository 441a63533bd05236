"""Stacks: services, networks, secrets and configs that are deployed as a unit."""

from __future__ import annotations

from enum import StrEnum

from msgspec import UNSET, Struct, UnsetType, field

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.environments import EnvironmentStatus, StackEnvironment
from skep.api.types.deploys.hazards import Hazard
from skep.api.types.deploys.plan_notes import PlanNote
from skep.api.types.deploys.rollouts import RolloutProgress
from skep.api.types.deploys.sealed_secrets import SealedSecret
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.process.times import MINUTE_NS

NAMESPACE_LABEL = "com.docker.stack.namespace"
"""The label with which Docker marks the objects of a stack."""

IMAGE_LABEL = "com.docker.stack.image"
"""The service label that holds the image as written in the stack file, before digest pinning."""

DEFAULT_DEADLINE_NS = 10 * MINUTE_NS
"""The default progress deadline: how long a deploy may go without progress."""

MAX_MESSAGE_LENGTH = 4000
MAX_COMMIT_LENGTH = 100
DIRTY_SUFFIX = "-dirty"
"""Suffix of a revision's commit if the checkout had uncommitted changes."""

ROLLBACK_SUMMARY = "rollback to revision "
"""Prefix of a rollback's summary, followed by the revision number. All releases store it."""

ABORTED_BY = "aborted by "
"""Prefix of a revision's reason if a user rolled back its deploy. The user's name follows."""

MAX_PROJECT_BYTES = 64 << 10


class ProjectOrigin(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The place of a project's files, by which managers tell two projects apart.

    Commits: the first commit of its Git repository; empty in a shallow clone.
    Remotes: the paths of that repository's remotes, such as `acme/shop`.
    Folders: its folder on the client, and within the repository.
    IsNamedAfterFolder: nothing but the folder's name has selected the stack.
    """

    Commits: tuple[str, ...] = ()
    Remotes: tuple[str, ...] = ()
    Folders: tuple[str, ...] = ()
    IsNamedAfterFolder: bool = False


class StackProject(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The settings chosen when a stack's files were first loaded, and the files' origin.

    Dialect: `compose` or `stack`, to read the files as `docker compose` or `docker stack` does.
    Directory: the directory on the nodes against which relative bind mount sources are resolved.
    Folders: writable bind mount sources, relative to Directory, that the nodes create.
    """

    Dialect: str = ""
    Directory: str = ""
    Folders: tuple[str, ...] = ()
    Origin: ProjectOrigin | None = None


class StackDefaults(StrEnum):
    """The compatibility level of a stack: the cluster's when the stack was created."""

    V0_3 = "0.3.0"
    """Swarm's behaviour. It also applies to stacks created by `docker stack deploy`."""
    V0_4 = "0.4.0"
    """Compose's behaviour, such as keeping a service on the node that holds its volumes."""
    V0_5 = "0.5.0"
    V0_6 = "0.6.0"

    @classmethod
    def from_level(cls, level: CompatibilityLevel) -> StackDefaults:
        """Return the defaults of a stack that is created at a level. 0.2.0 had no stacks."""
        return cls.V0_3 if level is CompatibilityLevel.V0_2 else cls(level)

    @property
    def level(self) -> CompatibilityLevel:
        """The level of this name."""
        return CompatibilityLevel(self)

    def includes(self, change: BehaviorChange) -> bool:
        """Return whether a stack with these defaults has a change's new behaviour."""
        return not change.is_disabled_at(self.level)


class StackSpec(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """All objects of a stack, as `docker stack deploy` would send them one by one.

    Objects have their full names (`shop_web`) and Docker's stack labels. Services refer to
    networks, secrets and configs by name alone, and the manager fills in the ids. The external
    objects must exist already, and the stack never changes or removes them.
    """

    Name: str
    Services: list[ServiceSpec] = field(default_factory=list)
    Networks: list[NetworkCreateRequest] = field(default_factory=list)
    Secrets: list[SecretSpec] = field(default_factory=list)
    Configs: list[ConfigSpec] = field(default_factory=list)
    ExternalNetworks: list[str] = field(default_factory=list)
    ExternalSecrets: list[str] = field(default_factory=list)
    ExternalConfigs: list[str] = field(default_factory=list)


class CommitOrder(StrEnum):
    """The position of a checkout relative to another commit."""

    AHEAD = "ahead"
    BEHIND = "behind"
    DIVERGED = "diverged"
    """Neither commit is known to be an ancestor of the other, although the history is complete."""


class StackDeployRequest(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The body of a request for a plan or a deploy.

    Prune: remove the stack's objects that are not in Spec, once the deploy has succeeded.
    RegistryAuth: credentials by service name, encoded as in X-Registry-Auth. Other services keep
    their stored credentials.
    Deadline: nanoseconds without progress after which the deploy is rolled back.
    Replace: supersede a deploy in progress; if this deploy fails, both are rolled back.
    SkipCanary: update services directly, skipping canary and blue-green rollouts.
    Message, Commit: notes for the history. An empty Commit falls back to CheckoutCommit, unless
    the stack uses the 0.3.0 defaults.
    PromotedFrom: the release whose images Spec has, in words, for the history.
    KeepsImages: Spec has the images of earlier builds, which may be older than the commit.
    PlanID: deploy only if the changes still match this plan.
    Defaults: switch the stack to these defaults. If unset, a new stack gets the newest defaults.
    RestoreSecrets: whether a secret may revert to a value that a rotation has replaced. If
    unset, the stack's defaults apply. If false, new secret values survive a failed deploy.
    DeniedServices: the services whose registry denied access because the client is not logged in.
    UnresolvedTags: the error of each failed lookup of a tag, by service. Each is a blocking hazard.
    Project: the settings that later clients use to load the files; null keeps the stored settings.
    Accept: the names of the blocking hazards that do not stop this deploy.
    CommitOrders: the checkout's `CommitOrder` relative to a deployed commit, by that commit.
    Images: by service, the settings of the images that the client could read; only for the plan.
    Notes: the client's notes on the files. The response has them too, before the managers' notes.
    ShowsNotes: the client prints the response's new notes, so later plans need not repeat them.
    SealedSecrets: the files that supply the data of some of Spec's secrets.
    Environment: the environment of the compose file that Spec describes.
    DataFrom: the stack whose data fills the new volumes, before their first use.
    CleanWith: the jobs that must clean that data; empty if it needs none, and null if undeclared.
    BuildDifferences: for a promotion, by service, the settings in which the file's build differs
    from that of the image; empty if the image's settings are unknown.
    """

    Spec: StackSpec
    Prune: bool = False
    RegistryAuth: dict[str, str] = field(default_factory=dict)
    Deadline: int = DEFAULT_DEADLINE_NS
    Message: str = ""
    Commit: str = ""
    CheckoutCommit: str = ""
    PromotedFrom: str = ""
    KeepsImages: bool = False
    Replace: bool = False
    SkipCanary: bool = False
    PlanID: str = ""
    Defaults: StackDefaults | None = None
    RestoreSecrets: bool | None = None
    DeniedServices: list[str] = field(default_factory=list)
    UnresolvedTags: dict[str, str] = field(default_factory=dict)
    Project: StackProject | None = None
    Accept: list[str] = field(default_factory=list)
    CommitOrders: dict[str, str] = field(default_factory=dict)
    Images: dict[str, ImageSettings] = field(default_factory=dict)
    Notes: list[PlanNote] = field(default_factory=list)
    ShowsNotes: bool = False
    SealedSecrets: list[SealedSecret] = field(default_factory=list)
    Environment: StackEnvironment | None = None
    DataFrom: str = ""
    CleanWith: list[str] | None = None
    BuildDifferences: dict[str, list[str]] = field(default_factory=dict)


class StackSettings(Struct, frozen=True, kw_only=True):
    """The settings that a client needs to load a stack's files. The stack need not exist.

    LatestCommit: DeployedCommit, or a later commit whose deploy has changed nothing.
    """

    Defaults: StackDefaults = StackDefaults.V0_3
    IsNew: bool = False
    DeployedCommit: str = ""
    LatestCommit: str = ""
    Project: StackProject = field(default_factory=StackProject)
    Environment: StackEnvironment | None = None


class StackRollbackRequest(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The body of a rollback. Revision 0 means the previous revision that was deployed.

    RestoreSecrets: whether secrets are rolled back too. If unset, the stack's defaults apply.
    Immediate: replace all tasks at once, without waiting for old tasks' stop delays or streams.
    Accept: the names of the blocking hazards that do not stop this rollback.
    IfLatest: if set, the rollback is refused unless this is still the stack's newest revision.
    """

    Revision: int = 0
    IfLatest: int = 0
    Immediate: bool = False
    Accept: list[str] = field(default_factory=list)
    Message: str = ""
    Deadline: int = DEFAULT_DEADLINE_NS
    RestoreSecrets: bool | None = None


class FieldChange(Struct, frozen=True):
    """A changed field of a spec. Old or New is null if the field is absent."""

    Path: str
    Old: str | None
    New: str | None


class TaskForecast(Struct, frozen=True, kw_only=True):
    """The effect of a change on a service's tasks.

    Unplaced: the number of unschedulable tasks, keyed by the scheduler's reason.
    """

    Started: int = 0
    Replaced: int = 0
    Reloaded: int = 0
    Stopped: int = 0
    Unplaced: dict[str, int] = field(default_factory=dict)


class StackChange(Struct, frozen=True, kw_only=True):
    """A `create`, `update` or `remove` action on a `service`, `network`, `secret` or `config`.

    Strategy: `canary` or `blue-green` if the update is a rollout.
    """

    Kind: str
    Name: str
    Action: str
    Fields: list[FieldChange] = field(default_factory=list)
    Strategy: str = ""
    Tasks: TaskForecast | None = None


class DeployPhase(StrEnum):
    """A phase of a deploy. `dependencies` and `jobs` repeat if jobs depend on other jobs."""

    IMAGES = "images"
    """The nodes pull the new images, and nothing has changed yet."""
    BACKUPS = "backups"
    """The volumes with the label `skep.backup.on-deploy` are backed up."""
    DATA = "data"
    """The new volumes get a copy of another stack's data, or a database gets a new version."""
    DEPENDENCIES = "dependencies"
    """The services that the next jobs depend on are created or updated."""
    JOBS = "jobs"
    """Prerequisite jobs run, while the old release still serves traffic."""
    SERVICES = "services"
    """All other changes are made."""


class PlannedPhase(Struct, frozen=True, kw_only=True):
    """A deploy phase: its services, the jobs among them, the images to pull, and its volumes."""

    Phase: DeployPhase
    Services: list[str]
    Jobs: list[str] = field(default_factory=list)
    Images: list[str] = field(default_factory=list)
    Volumes: list[str] = field(default_factory=list)


class StackBuild(Struct, frozen=True, kw_only=True):
    """A build that a deploy would run first, and the services that would get its image."""

    Repositories: list[str]
    Services: list[str]
    Platforms: list[str]
    Node: str
    Reason: str

    def describe(self) -> str:
        """Describe the build on one line."""
        names, platforms = ", ".join(self.Repositories), ", ".join(self.Platforms)
        return f"{names} for {platforms} on {self.Node}: {self.Reason}"


class StackPlan(Struct, frozen=True, kw_only=True):
    """The changes that a deploy would make. It would be refused if there are any Errors.

    Builds: only `skep stack plan` sets it, since managers do not know the source.
    """

    Stack: str
    ID: str
    Changes: list[StackChange]
    Warnings: list[str]
    Errors: list[str]
    Hazards: list[Hazard] = field(default_factory=list)
    Phases: list[PlannedPhase] = field(default_factory=list)
    Defaults: StackDefaults | None = None
    Builds: list[StackBuild] | UnsetType = UNSET
    Notes: list[PlanNote] = field(default_factory=list)


class StackRollbackPlan(Struct, frozen=True, kw_only=True):
    """The changes that a rollback to `Revision` would make. It is refused if there are `Errors`.

    IsAborted: the rollback would undo `Revision`, which is still being deployed.
    """

    Stack: str
    Revision: int
    IsAborted: bool = False
    Changes: list[StackChange] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)
    Errors: list[str] = field(default_factory=list)
    Hazards: list[Hazard] = field(default_factory=list)
    Defaults: StackDefaults = StackDefaults.V0_3


class StackDeployResponse(Struct, frozen=True, kw_only=True):
    """The revision whose deploy has started, or the current revision if IsUnchanged is set.

    IsAborted: the request aborted this revision's deploy, which is now being rolled back.
    """

    Revision: int
    IsUnchanged: bool = False
    IsAborted: bool = False
    Changes: list[StackChange] = field(default_factory=list)
    Warnings: list[str] = field(default_factory=list)
    Hazards: list[Hazard] = field(default_factory=list)
    Defaults: StackDefaults = StackDefaults.V0_3
    Phases: list[PlannedPhase] = field(default_factory=list)
    Notes: list[PlanNote] = field(default_factory=list)


class DeployState(StrEnum):
    """The state of a revision's deploy."""

    DEPLOYING = "deploying"
    PAUSED = "paused"
    """A rollout waits for a user's decision, and nothing else is left to do."""
    ROLLING_BACK = "rolling_back"
    DEPLOYED = "deployed"
    ROLLED_BACK = "rolled_back"
    ROLLBACK_FAILED = "rollback_failed"
    SUPERSEDED = "superseded"
    """A newer deploy replaced this one, or another command replaced or removed a service."""

    @property
    def is_final(self) -> bool:
        """Whether a deploy ends with this state."""
        return self not in (DeployState.DEPLOYING, DeployState.PAUSED, DeployState.ROLLING_BACK)


class ServiceState(StrEnum):
    """The state of a service that a deploy waits for."""

    READY = "ready"
    STARTING = "starting"
    STOPPING = "stopping"
    WAITING = "waiting"
    """Its tasks wait for the services in `skep.depends_on`, or its update is in a later phase."""
    BACKING_UP = "backing_up"
    CRASHING = "crashing"
    ROLLING_OUT = "rolling_out"
    PAUSED = "paused"
    """Its rollout is waiting for manual promotion, or a user has paused it."""
    HALTED = "halted"
    """Its rollout was paused by a failure or by missing data."""
    FAILED = "failed"
    SUPERSEDED = "superseded"


class WatchState(StrEnum):
    """The state of the watch period that follows a deploy, with `skep.auto-rollback`."""

    WATCHING = "watching"
    PASSED = "passed"
    FAILED = "failed"
    """The release has failed. If the revision is still `deployed`, it could not be rolled back."""
    CANCELLED = "cancelled"
    """The period ended without a verdict, for example because of a newer deploy."""


class WatchStatus(Struct, frozen=True, kw_only=True):
    """The watch period of a revision.

    EndsAt: its planned end while it lasts, and then its actual end.
    Reason: why it has failed or was cancelled.
    """

    State: WatchState
    StartedAt: str
    EndsAt: str
    Reason: str = ""


def parse_restored_number(summary: str) -> int:
    """Return the target in a rollback's summary, or 0. No other code may parse a summary."""
    prefix, _, number = summary.partition(ROLLBACK_SUMMARY)
    return int(number) if not prefix and number.isdecimal() else 0


class StackHistoryEntry(Struct, frozen=True, kw_only=True):
    """A revision of a stack, and the result of its deploy.

    Summary: the changed objects, or the revision that a rollback restored.
    Errors: the errors of the tasks that made the deploy fail.
    Commit: for a rollback, the commit of the restored revision.
    Images: each service's image; empty if the deploy failed.
    Phase: the phase that the deploy is in, or ended in; null for a single-phase deploy.
    IsInDataPhase: stands for the Phase `data`, which clients before 0.5.0 cannot read.
    Watch: the watch period; null if there is none, or if the deploy has not succeeded.
    """

    Number: int
    State: DeployState
    Reason: str
    Summary: str
    Author: str
    CreatedAt: str
    EndedAt: str | None
    Errors: list[str]
    Message: str = ""
    Commit: str = ""
    Images: dict[str, str] = field(default_factory=dict)
    Phase: DeployPhase | None = None
    Watch: WatchStatus | None = None
    Defaults: StackDefaults | None = None
    IsInDataPhase: bool | UnsetType = UNSET

    @property
    def restored_number(self) -> int:
        """The revision that this one has restored; 0 unless it is a rollback."""
        return parse_restored_number(self.Summary)

    @property
    def phase(self) -> DeployPhase | None:
        """The phase that the deploy is in, or ended in."""
        return DeployPhase.DATA if self.IsInDataPhase else self.Phase


class FailedTask(Struct, frozen=True, kw_only=True):
    """A task that made a deploy fail, as it was just before the rollback.

    Log: its last log lines, truncated, with secret values masked.
    HealthOutput: the output of its last health check if it failed, also truncated and masked.
    Note: explains why the log or the health check output is missing.
    """

    Name: str
    Node: str
    Error: str = ""
    Log: str = ""
    HealthOutput: str = ""
    Note: str = ""


class StackServiceStatus(Struct, frozen=True, kw_only=True):
    """A service of a stack. State is null unless a deploy in progress has changed the service.

    For a job, DesiredTasks equals RunningTasks, so that an idle job does not look like an outage.
    Unproven says why a deployed service may be unreachable; it is empty when listing stacks.
    Settings names the settings of a deployed database that are not in effect, or not checked.
    IsDown marks a service without a healthy task once the deploy has succeeded or paused.
    It is omitted when listing stacks, and below the defaults 0.5.0.
    Rollout is set while the deploy waits for the service's rollout.
    HealthOutput is the last line of a failed health check for which a deploy waits, with secrets
    masked. It is omitted when listing stacks.
    Notes has the results so far of the revision's major upgrade of a database.
    IsUpgraded says whether that database has its new version, which a rollback keeps.
    """

    Name: str
    Image: str
    RunningTasks: int
    DesiredTasks: int
    State: ServiceState | None = None
    Message: str = ""
    Unproven: str = ""
    Settings: str | UnsetType = UNSET
    IsDown: bool | UnsetType = UNSET
    Rollout: RolloutProgress | UnsetType = UNSET
    HealthOutput: str | UnsetType = UNSET
    Notes: list[str] | UnsetType = UNSET
    IsUpgraded: bool | UnsetType = UNSET


class FailingService(Struct, frozen=True, kw_only=True):
    """A service whose requests are failing. Message has the figures."""

    Name: str
    Message: str


class StackErrors(Struct, frozen=True, kw_only=True):
    """The services of a stack whose requests are failing.

    IsUndecided:  a rollback, or a job of the last deploy, has only just ended, so errors may not
    show yet.
    """

    Services: list[FailingService]
    IsUndecided: bool = False


class StackStatus(Struct, frozen=True, kw_only=True):
    """A stack. Revision is null if only `docker stack deploy` has deployed it.

    FailedTasks:  the revision's failed tasks; omitted when listing stacks.
    Environment:  omitted unless the stack runs an environment of its compose file.
    LostEndpoints:  the deployed host names and published ports that another command has removed;
                    omitted if there are none, and when listing stacks or showing an older revision.
    """

    Name: str
    Revision: StackHistoryEntry | None
    Services: list[StackServiceStatus]
    Defaults: StackDefaults = StackDefaults.V0_3
    FailedTasks: list[FailedTask] = field(default_factory=list)
    Environment: EnvironmentStatus | UnsetType = UNSET
    LostEndpoints: list[str] | UnsetType = UNSET
