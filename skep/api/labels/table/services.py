"""Service labels for schedules, dependencies, task shutdown, drains, rebalancing and volumes."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic, requires_opt_in
from skep.api.labels.value_types import (
    AUTO,
    BOOLEAN,
    MAX_COMMAND_LENGTH,
    MAX_PORT,
    SHELL_COMMAND,
    ValueType,
    choice,
    duration,
    match,
    sequence,
    text,
)
from skep.api.mount_targets import clean_target
from skep.api.types.data.claims import VolumeUse
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import UpdateOrder
from skep.api.types.tasks import RestartCondition

SCHEDULES: Final = Topic("scheduled jobs", "reference/services.md#jobs", "skep.schedule.")
DEPENDENCIES: Final = Topic("dependencies between services", "reference/services.md#dependencies")
LIFE_CYCLE: Final = Topic("services that may end", "reference/compose-files.md#life-cycle")
READINESS_CHECKS: Final = Topic("readiness checks", "reference/readiness.md")
HEALTH_PATHS: Final = Topic("health paths", "reference/readiness.md#health-paths")
STOP_DELAYS: Final = Topic("delayed stops", "reference/proxies.md")
MAINTENANCE: Final = Topic("drain settings", "reference/maintenance.md")
REBALANCING: Final = Topic(
    "moves of tasks", "reference/services.md#moving-tasks-to-empty-and-new-nodes"
)
DATA: Final = Topic("stateful services", "reference/stateful.md")
BUILD_RECORDS: Final = Topic("records of built images", "reference/deploy-from-source.md")
IMAGE_VOLUMES: Final = Topic("volumes that follow an image", "reference/deploy-from-source.md")
SAME_NODES: Final = Topic("stacks on one node", "reference/compose-files.md#dockers-socket")
BUILDS: Final = Topic("builds in a deploy", "reference/deploy-from-source.md")

MAX_DEPENDENCIES_LENGTH: Final = 4096


class OverlapPolicy(StrEnum):
    """The policy for a run that is due while the previous run is still active."""

    SKIP = "skip"
    WAIT = "wait"
    REPLACE = "replace"


class ReadinessMode(StrEnum):
    """The evidence that a new task must give before it replaces an old task."""

    ANSWER = "answer"
    LISTEN = "listen"
    OFF = "off"


class Condition(StrEnum):
    """The state that another service must reach before tasks start."""

    STARTED = "started"
    HEALTHY = "healthy"
    COMPLETE = "complete"


class Dependency(Struct, frozen=True):
    """A dependency: the service name as written in the label, and the required condition."""

    name: str
    condition: Condition


class HealthPath(Struct, frozen=True):
    """The target of a health check's request. The port is 0 unless the label names it."""

    port: int
    path: str


# Compose's names for the conditions are accepted too.
_CONDITIONS: Final = {
    "": Condition.HEALTHY,
    **{condition.value: condition for condition in Condition},
    "completed": Condition.COMPLETE,
    "service_started": Condition.STARTED,
    "service_healthy": Condition.HEALTHY,
    "service_completed_successfully": Condition.COMPLETE,
}


def split_dependencies(value: str) -> list[str]:
    """Split a list at commas and whitespace; it may be quoted, or in brackets."""
    if len(value) > MAX_DEPENDENCIES_LENGTH:  # older releases split at commas only
        return [item.strip() for item in value.split(",")]
    return re.findall(r"""[^\s,"'\[\]]+""", ":".join(part.strip() for part in value.split(":")))


def parse_dependency(item: str) -> Dependency | None:
    """Parse `NAME[:CONDITION]`; return None if it is invalid."""
    name, _, condition_name = item.partition(":")
    condition = _CONDITIONS.get(condition_name.lower())
    is_name = re.fullmatch("[a-zA-Z0-9][-_a-zA-Z0-9]*", name)
    return Dependency(name, condition) if condition and is_name else None


def _parse_dependencies(value: str) -> tuple[Dependency, ...]:
    dependencies = []
    for item in split_dependencies(value):
        if (dependency := parse_dependency(item)) is None:
            raise ValueError(f"{item!r} is not a dependency: write db:healthy")
        dependencies.append(dependency)
    if condition := re.search(r"[^\s,:]\s++(started|healthy|complete)(?![-\w:])", value):
        raise ValueError(f"put a colon before {condition[1]}: write db:{condition[1]}")
    return tuple(dependencies)


def _parse_budget(value: str) -> tuple[int, bool]:
    """Return a number, and whether it is a percentage."""
    budget = match("([0-9]{1,9})|(100|[0-9]{1,2}) ?%", value)
    return int(budget[1] or budget[2]), budget[1] is None


def _parse_health_path(value: str) -> HealthPath | None:
    target = match("([1-9][0-9]{0,4})?(/[!-~]*)", value)
    if (port := int(target[1] or 0)) > MAX_PORT:
        raise ValueError
    return HealthPath(port, target[2])


def _needs_replicated(reason: str, *, is_required: bool = True) -> Prerequisite:
    return Prerequisite(
        f"the mode replicated: {reason}",
        is_met_by_service=lambda spec: spec.Mode.Replicated is not None,
        is_required=is_required,
    )


# Only managers validate cron expressions and time zones, since the client lacks the libraries.
SCHEDULE: Final = Label(
    name="skep.schedule",
    type=text("minute, hour, day, month and weekday, such as 0 3 * * *", kind="cron"),
    topic=SCHEDULES,
    since="0.2.0",
    access=Access.USER,
    needs=(
        Prerequisite(
            "a job: only jobs have one (--mode replicated-job)",
            is_met_by_service=lambda spec: spec.Mode.ReplicatedJob or spec.Mode.GlobalJob,
        ),
    ),
    help="Runs a job at the times of a cron expression.",
)
CLEANS_DATA: Final[Label[bool]] = Label(
    name="skep.cleans-data",
    type=BOOLEAN,
    topic=Topic("data copies", "reference/preview-data.md"),
    since="0.5.0",
    access=Access.USER,
    default="false",
    needs=(
        Prerequisite(
            "a replicated job with a task, and without a schedule",
            is_met_by_service=lambda spec: (
                not CLEANS_DATA.read(spec.Labels)
                or (
                    spec.Mode.ReplicatedJob
                    and spec.Mode.ReplicatedJob.TotalCompletions != 0
                    and not SCHEDULE.is_set(spec.Labels)
                )
            ),
        ),
    ),
    help="Runs a job only after `--data-from` has copied data, and before all services that it "
    "does not depend on.",
)
SCHEDULE_TIMEZONE: Final = Label(
    name="skep.schedule.timezone",
    type=text("a time zone, such as Europe/Berlin"),
    topic=SCHEDULES,
    since="0.2.0",
    access=Access.USER,
    default="UTC",
    needs=(requires_opt_in(SCHEDULE),),
    is_public=True,
    help="The time zone of the schedule.",
)
SCHEDULE_OVERLAP: Final = Label(
    name="skep.schedule.overlap",
    type=choice(OverlapPolicy),
    topic=SCHEDULES,
    since="0.2.0",
    access=Access.USER,
    default="skip",
    needs=(requires_opt_in(SCHEDULE),),
    help="The policy for a run that is due while the previous run is still active.",
)
SCHEDULE_MISSED: Final = Label(
    name="skep.schedule.missed",
    type=choice(("run", "skip")),
    topic=SCHEDULES,
    since="0.2.0",
    access=Access.USER,
    default="run",
    needs=(requires_opt_in(SCHEDULE),),
    help="Whether to start one catch-up run if runs were missed while the cluster had no leader.",
)
DEPENDS_ON: Final = Label(
    name="skep.depends_on",
    type=sequence("dependencies such as db:healthy,setup:complete", _parse_dependencies),
    topic=DEPENDENCIES,
    since="0.2.0",
    access=Access.USER,
    max_length=MAX_DEPENDENCIES_LENGTH,
    is_raw=True,
    is_public=True,
    help="The services that must be `started`, `healthy` (the default) or `complete` before new "
    "tasks start. They are also updated first.",
)
MAY_EXIT: Final = Label(
    name="skep.may-exit",
    type=AUTO,
    topic=LIFE_CYCLE,
    since="0.4.0",
    access=Access.USER,
    default="off",
    needs=(
        Prerequisite(
            "the restart condition none or on-failure",
            is_met_by_service=lambda spec: (
                (policy := spec.TaskTemplate.RestartPolicy)
                and policy.Condition in (RestartCondition.NONE, RestartCondition.ON_FAILURE)
            ),
            is_required=False,
        ),
    ),
    is_raw=True,
    help="Treats a task that exits with 0 and is not restarted as complete, as Compose does.",
)
READINESS: Final = Label(
    name="skep.readiness",
    type=choice(ReadinessMode),
    topic=READINESS_CHECKS,
    since="0.5.0",
    access=Access.USER,
    default_note="`answer` in a stack with the defaults 0.5.0",
    help="Whether a new task must `listen` where the old tasks do, or also `answer` a request on "
    "its web ports. With `off`, its ports never fail an update or appear in `skep status`.",
)
HEALTH: Final[Label[HealthPath | None]] = Label(
    name="skep.health",
    type=ValueType(
        "text", "a path, such as /healthz, or 9000/healthz with a port", _parse_health_path, None
    ),
    topic=HEALTH_PATHS,
    since="0.6.0",
    access=Access.USER,
    needs=(
        Prerequisite(
            "a `healthcheck` without a `test`, which would replace it",
            is_met_by_service=lambda spec: (
                not (
                    (container := spec.TaskTemplate.ContainerSpec)
                    and container.Healthcheck
                    and container.Healthcheck.Test
                )
            ),
            is_required=False,
        ),
        Prerequisite("a server that speaks HTTP/1.1 without TLS, outside the host's network"),
    ),
    max_length=1000,
    replaces_tasks=True,
    help="A health check for which the image needs no program: the node asks for this path, and "
    "a status from 200 to 399 passes.",
)
STOP_DELAY: Final = Label(
    name="skep.stop-delay",
    type=duration(maximum="1h", example="20s or 0"),
    topic=STOP_DELAYS,
    since="0.3.0",
    access=Access.USER,
    default="0",
    default_note="`18s` if Traefik routes to the tasks",
    max_length=100,
    help="How long a stopping task keeps running, so that proxies that poll for tasks can remove "
    "it from their backends.",
)
MAX_UNAVAILABLE: Final = Label(
    name="skep.max-unavailable",
    type=ValueType(
        "quantity", "a number or a percentage, such as 1 or 25%", _parse_budget, (0, False)
    ),
    topic=MAINTENANCE,
    since="0.3.0",
    access=Access.USER,
    default_note="`25%` in a drain, and no limit in an update",
    needs=(_needs_replicated("only replicated services have a budget"),),
    help="How many replicas a drain or a stop-first update may leave without a healthy task.",
)
DRAIN_ORDER: Final = Label(
    name="skep.drain.order",
    type=choice((UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST)),
    topic=MAINTENANCE,
    since="0.3.0",
    access=Access.USER,
    default_note="depends on the service's update order, ports and mounts",
    needs=(_needs_replicated("a drain moves only the tasks of replicated services"),),
    help="Whether a drain starts a task's replacement first, or stops the task first.",
)
STATEFUL: Final[Label[bool]] = Label(
    name="skep.stateful",
    type=BOOLEAN,
    topic=DATA,
    since="0.3.0",
    access=Access.USER,
    default_note="depends on the service's mounts",
    needs=(
        Prerequisite(
            "the mode replicated: only a replicated service has slots that can be bound to nodes",
            is_met_by_service=lambda spec: spec.Mode.Replicated or not STATEFUL.read(spec.Labels),
        ),
        Prerequisite("a named, writable volume for each replica"),
        Prerequisite("rolling updates and rollbacks in the order stop-first"),
    ),
    help="`true` binds each replica to its node and its volumes. With `false`, the service runs "
    "anywhere, whatever it mounts.",
)
SAME_NODE: Final[Label[bool]] = Label(
    name="skep.same-node",
    type=BOOLEAN,
    topic=SAME_NODES,
    since="0.5.0",
    access=Access.USER,
    default_note="`skep stack deploy` sets it if a service mounts Docker's socket",
    needs=(
        Prerequisite(
            "a replicated service or job of a stack",
            is_met_by_service=lambda spec: (
                not SAME_NODE.read(spec.Labels)
                or (
                    NAMESPACE_LABEL in spec.Labels and not (spec.Mode.Global or spec.Mode.GlobalJob)
                )
            ),
        ),
    ),
    replaces_tasks=True,
    help="Runs the service on the same node as the stack's other services with this label.",
)
MOVE_FLUSH: Final = Label(
    name="skep.move.flush",
    type=SHELL_COMMAND,
    topic=DATA,
    since="0.4.0",
    access=Access.EXEC,
    needs=(Prerequisite("a volume that `skep volume move` can move"),),
    max_length=MAX_COMMAND_LENGTH,
    is_raw=True,
    help="A command that makes the task flush its buffered data, such as a checkpoint. A move "
    "runs it before each copy of the live volume, which shortens the downtime.",
)
VOLUME_USE: Final = Label(
    name="skep.volume",
    # Managers store mount labels without normalizing them, so only the exact values are accepted.
    type=replace(choice(VolumeUse, ignores_case=False), respell=None),
    topic=DATA,
    since="0.4.0",
    scopes=(LabelScope.VOLUME,),
    access=Access.USER,
    default_note="the volume stays on one node, and has one writer",
    needs=(
        Prerequisite(
            "a place in a service's mount: volume-label in --mount, or a volume of a stack file",
            lambda _: False,  # always unmet: only `docker volume create` evaluates this
            is_required=False,
        ),
    ),
    is_raw=True,
    help="How a service uses the volume. `cache`: each node may have its own copy. `remote`: all "
    "nodes see the same data. `shared`: several tasks and stacks may write to it. `member`: it "
    "holds the state of a replication group's member, and is never backed up.",
)
SHARED_FOLDERS: Final = Label(
    name="skep.shared-folders",
    type=sequence(
        "paths in the container, such as /media,/downloads",
        lambda value: tuple(clean_target(match("/.*", p.strip())[0]) for p in value.split(",")),
    ),
    topic=DATA,
    since="0.5.0",
    access=Access.USER,
    needs=(Prerequisite("a writable bind mount at each path"),),
    is_public=True,
    help="The bind mounts that several tasks and stacks may write to, as `skep.volume=shared` "
    "declares for a volume. Running tasks keep the value with which they started.",
)
VOLUME_CLAIM: Final = Label(
    name="skep.claim",
    type=text("the name of a claim"),
    topic=DATA,
    since="0.3.0",
    scopes=(LabelScope.VOLUME,),
    is_raw=True,
    is_internal=True,
    is_public=True,
    help="The claim that pins the volume to its node. `docker volume prune` keeps such volumes.",
)
VOLUME_STAGING: Final = Label(
    name="skep.staging-for",
    type=text("the id of an operation"),
    topic=DATA,
    since="0.4.0",
    scopes=(LabelScope.VOLUME,),
    is_raw=True,
    is_internal=True,
    is_public=True,
    help="The move or restore that prepares data in this volume, and deletes it if it fails.",
)
VOLUME_BACKGROUND: Final = Label(
    name="skep.staging-in-background",
    type=text("true"),
    topic=DATA,
    since="0.5.0",
    scopes=(LabelScope.VOLUME,),
    is_raw=True,
    is_internal=True,
    is_public=True,
    help="Marks a staging volume whose operation leaves a larger part of the disk free.",
)
VOLUME_COPY_OF: Final = Label(
    name="skep.copy-of",
    type=text("the name of a volume"),
    topic=DATA,
    since="0.4.0",
    scopes=(LabelScope.VOLUME,),
    is_raw=True,
    is_internal=True,
    is_public=True,
    help="The volume that had this data before a move or a restore. `docker volume prune` keeps "
    "such copies, and `skep volume prune` deletes them.",
)
REBALANCE: Final = Label(
    name="skep.rebalance",
    type=AUTO,
    topic=REBALANCING,
    since="0.1.0",
    scopes=(LabelScope.SERVICE, LabelScope.SWARM),
    access=Access.USER,
    default="off",
    default_note="on a service, the swarm's",
    needs=(
        _needs_replicated("only the tasks of replicated services move", is_required=False),
        Prerequisite(
            f"tasks that may move, and {STATEFUL} binds them to their nodes",
            is_met_by_service=lambda spec: not STATEFUL.read(spec.Labels),
            is_required=False,
        ),
    ),
    is_raw=True,
    help="Moves tasks from busy nodes to idle ones, one at a time.",
)
BUILT_FROM: Final = Label(
    name="skep.built-from",
    type=text("a digest of a build's inputs, and the start of its image's digest"),
    topic=BUILDS,
    since="0.4.0",
    access=Access.USER,
    is_raw=True,
    is_public=True,
    help="`skep stack deploy` sets it, and skips the service's build while it matches the source.",
)
BUILT_DATABASE: Final = Label(
    name="skep.built-database",
    type=text("the name of a database's image, such as postgres"),
    topic=BUILD_RECORDS,
    since="0.5.0",
    access=Access.USER,
    is_raw=True,
    is_public=True,
    help="`skep stack deploy` sets it if the Dockerfile extends a database server. The service "
    "then counts as that database.",
)
BUILT_FILES: Final = Label(
    name="skep.built-files",
    type=text("a list of paths and digests"),
    topic=BUILD_RECORDS,
    since="0.5.0",
    access=Access.USER,
    is_raw=True,
    is_public=True,
    help="`skep stack deploy` records the built image's files under each volume, and warns if "
    "they change.",
)
BUILT_ON: Final = Label(
    name="skep.built-on",
    type=text("an image's digest"),
    topic=BUILD_RECORDS,
    since="0.5.0",
    access=Access.USER,
    is_raw=True,
    is_public=True,
    help="The database image that a failover member was built on. A promotion sets this label.",
)
BUILT_WITH: Final = Label(
    name="skep.built-with",
    type=text("the names of settings, with digests"),
    topic=BUILD_RECORDS,
    since="0.6.0",
    access=Access.USER,
    is_raw=True,
    help="`skep stack deploy` records the settings of the build, which a promotion compares.",
)
BUILD_RECORD_KEYS: Final = (BUILT_DATABASE.name, BUILT_FILES.name, BUILT_ON.name, BUILT_WITH.name)
VOLUME_FROM_IMAGE: Final = Label(
    name="skep.from-image",
    type=text("a service of the stack that mounts the volume"),
    topic=IMAGE_VOLUMES,
    since="0.5.0",
    scopes=(LabelScope.VOLUME,),
    access=Access.USER,
    needs=(
        Prerequisite(
            "a volume of a stack file, and `skep stack deploy`",
            lambda _: False,  # always unmet: a deploy consumes the label
            is_required=False,
        ),
    ),
    is_raw=True,
    is_public=True,
    help="Renews the volume with each release: its mounts show the files of this service's "
    "image, read-only.",
)
