"""Request and response types for the versions of secrets and configs."""

from __future__ import annotations

from enum import StrEnum

from msgspec import UNSET, Struct, UnsetType

from skep.api.types.deploys.stacks import FailingService


class Cause(StrEnum):
    """Why a version was created. Versions created by release 0.2 have the cause `unknown`."""

    CREATED = "created"
    ROTATED = "rotated"
    ROLLBACK = "rollback"
    STACK_DEPLOY = "stack deploy"
    GENERATED = "generated"
    SYNCED = "synced"
    RENEWED = "renewed"
    UNKNOWN = "unknown"


class ContentVersion(Struct, frozen=True, kw_only=True):
    """The body of a rotate request: the new version's data, base64-encoded in JSON.

    Without Data, the secret's source supplies the value. Expires sets the label `skep.expires`.
    SkipCanary replaces the tasks in a rolling update, even if a service has another strategy.
    """

    Data: bytes | None = None
    Expires: str = ""
    SkipCanary: bool = False


class RotateResponse(Struct, frozen=True, kw_only=True):
    """The id and number of the newest version, and the services that are updated to use it.

    RestoredVersion: after a rollback, the number of the version that was restored.
    Jobs: the job services among Services, which use the new version only for new tasks.
    Unchanged: the newest version already had this content.
    AlreadyRefusing: the databases among Services that refused their passwords before this change;
        omitted if there are none.
    ChangedSecrets: the other secrets that get a new version, since they have a copy of a
        database's password; omitted if there are none.
    SkipsCanary: confirms the request's SkipCanary, which a leader before 0.6.0 ignores.
    IsRepository: the secret describes a backup repository that the cluster has opened before, so a
        listing of its snapshots tests the version; omitted otherwise.
    """

    ID: str
    Version: int = 0
    RestoredVersion: int = 0
    Services: list[str]
    Jobs: list[str] = []
    Unchanged: bool = False
    Warnings: list[str] = []
    AlreadyRefusing: list[str] | UnsetType = UNSET
    ChangedSecrets: list[str] | UnsetType = UNSET
    SkipsCanary: bool | UnsetType = UNSET
    IsRepository: bool | UnsetType = UNSET


class RollbackRequest(Struct, frozen=True, kw_only=True):
    """A rollback request. To is the target version number; 0 selects the previous version."""

    To: int = 0


class RevokeRequest(Struct, frozen=True, kw_only=True):
    """A request to revoke the version with this number."""

    Version: int


class RevokedVersion(Struct, frozen=True):
    """A version that a revocation has erased."""

    Name: str
    Version: int


class RevokeResponse(Struct, frozen=True, kw_only=True):
    """The result of a revocation. Erased is empty if the version was already revoked.

    Variables: the variables whose credentials are refused from now on, besides the whole content.
    """

    Erased: list[RevokedVersion] = []
    Variables: list[str] = []
    Warnings: list[str] = []


class UpdateAction(StrEnum):
    """How a new version is applied to a service."""

    RESTART = "restart"
    SIGNAL = "signal"
    SWITCH = "switch"
    """The files are replaced in place, without signalling the tasks."""
    NEXT_RUN = "next run"
    """The service is a job, so the new version takes effect on its next run."""
    REREAD = "reread"
    """A label references the secret, so the managers or gateways reload its value."""


class PlannedUpdate(Struct, frozen=True, kw_only=True):
    """The effect of a rotation on one service. Strategy is set if a rollout would start."""

    Service: str
    Action: UpdateAction
    Tasks: int = 0
    Strategy: str = ""


class RotationPlan(Struct, frozen=True, kw_only=True):
    """The result of a dry run. Version is the number that the new version would get."""

    Version: int
    Unchanged: bool
    Updates: list[PlannedUpdate]
    Warnings: list[str]
    ChangedSecrets: list[str] | UnsetType = UNSET


class RotationState(StrEnum):
    """The state of a version's delivery to one service."""

    UPDATING = "updating"
    DONE = "done"
    PAUSED = "paused"
    """A rollout waits at a manual step, or a user has paused it."""
    HALTED = "halted"
    """The update has failed or is blocked."""
    ROLLING_BACK = "rolling back"
    ROLLED_BACK = "rolled back"


class ServiceRotation(Struct, frozen=True, kw_only=True):
    """The progress of one service's update to a new version.

    IsPending:   some tasks use another version, or the update that replaces them has not ended.
    IsRefused:   the service is a declared database whose server refuses the version as a password.
    IsLockedOut: the update has failed, and leaves tasks with a password that their database has
                 replaced.
    """

    Service: str
    State: RotationState
    Message: str
    IsPending: bool = False
    IsRefused: bool = False
    IsLockedOut: bool = False


class RotationStatus(Struct, frozen=True, kw_only=True):
    """A rotation's progress in each service that uses the secret or config, excluding jobs."""

    IsCurrent: bool
    Services: list[ServiceRotation]


class RotationErrors(Struct, frozen=True, kw_only=True):
    """The services whose requests have been failing since they took a version.

    IsUndecided: a service has only just taken it, so errors may not show yet.
    """

    Services: list[FailingService]
    IsUndecided: bool = False


class HistoryEntry(Struct, frozen=True, kw_only=True):
    """One version of a secret or config. A rollback reuses an earlier ID under a new number.

    RestoredVersion: for a rollback, the number of the version that was restored.
    UsedBy: the services that use this version now.
    KeptFor: the services and stacks for which the version is retained, so that they can roll back.
    SyncProblem: why the current version is out of sync with Vault.
    """

    Version: int
    ID: str
    CreatedAt: str
    ExpiresAt: str = ""
    Author: str
    Cause: Cause
    RestoredVersion: int = 0
    IsCurrent: bool = False
    IsRevoked: bool = False
    UsedBy: list[str] = []
    KeptFor: list[str] = []
    SyncProblem: str = ""


class VersionUse(Struct, frozen=True, kw_only=True):
    """A reference to a version from a task, from a service that has no tasks, or from a label.

    Use: `service`, `stable` or `canary`; `certificate`; or `label NAME`.
    """

    Name: str
    Version: int
    ID: str
    IsCurrent: bool
    Service: str
    Use: str
    Task: str = ""
    Node: str = ""
    State: str = ""
