"""The changes of behaviour in 0.5.0, except those of volumes and backups."""

from __future__ import annotations

from functools import partial
from typing import Final

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.predicates import has_rollouts, has_schedule
from skep.api.behavior_changes.stored import no_object, services
from skep.api.behavior_changes.v0_5_predicates import (
    drains_without_overlay,
    has_checked_data,
    has_checked_ports,
    has_env_secret,
    has_hosts_or_devices,
    is_built_with_data,
    is_stack_database,
    iter_builds_beside_secrets,
    iter_builds_with_siblings,
    may_be_exclusive_job,
    may_get_stand_ins,
    may_outlast_clients,
    strips_prefix,
)
from skep.api.compatibility import CompatibilityLevel

_gated: Final = partial(BehaviorChange, level=CompatibilityLevel.V0_5)
# A stored stack keeps its defaults, whatever the release and the level.
_stack_default: Final = partial(_gated, per_stack=True, affects=no_object)
_corrected: Final = partial(_gated, is_gated=False)

ADDRESSES_WITHOUT_NETWORK: Final = _gated(
    "`--ip` or `--ip6` with the network `none`, `host` or `container:NAME`",
    "is ignored, with a warning",
    "is refused, as with Docker",
    needs_swarm=False,
    affects=no_object,
)
EXPOSED_PORTS_OF_JOINED_NETWORK: Final = _gated(
    "`--expose` with the network `container:NAME`",
    "is accepted",
    "is refused, as with Docker",
    needs_swarm=False,
    affects=no_object,
)
BLOCKING_HAZARDS: Final = _stack_default(
    "a deploy or rollback with a blocking hazard, such as a renamed volume",
    "prints the hazard, and goes on",
    "asks at a terminal, and otherwise fails unless `--accept` names the hazard",
)
UNCHANGED_OUTAGES: Final = _stack_default(
    "a deploy or the wait for one, while an unchanged service of the stack is down",
    "exits with 0",
    "exits with 1, unless it has `--detach`; its changes stay",
)
FAILING_REQUESTS: Final = _stack_default(
    "a deploy or the wait for one, if a service's requests keep failing at its end",
    "exits with 0",
    "exits with 1, unless it has `--detach`",
)
STATUS_OF_FAILED_STACKS: Final = _stack_default(
    "`skep stack status` without a wait, if the deploy has failed and no task runs",
    "exits with 0",
    "exits with 1",
)
SMOKE_RUNS: Final = _stack_default(
    "the job of a smoke test",
    "also runs when a deploy writes it, and is retried after its rollout's end",
    "runs only during a rollout",
)
RENAMED_SERVERS: Final = _stack_default(
    "a new service with the port or host name of a service that `--prune` removes",
    "is refused",
    "takes it over, and the old service stops first",
)
CLIENTS_THROUGH_JOBS: Final = _stack_default(
    "a web server that shares a volume with its worker, and depends only on its migration",
    "stops first in an update",
    "starts first, if the migration depends on a database",
)
STAND_INS: Final = _gated(
    "a stateless task on a node that neither the leader nor its peers reach",
    "is replaced once the node is down, after 12.5 s",
    "gets a stand-in on another node after about 3 s, which is removed if the node returns in time",
    affects=services(may_get_stand_ins),
)
CLIENTS_LEAVE_FIRST: Final = _gated(
    "a task that cannot leave a draining node, such as a database",
    "stops at once",
    "stops after the other tasks of its networks have moved, and their jobs have ended",
    affects=services(may_outlast_clients),
)
GROUPED_FINDINGS: Final = _gated(
    "the text of `skep status`",
    "has an entry for each finding",
    "counts the checks, marks findings as `unknown`, and lists the effects of a node's fault under "
    "that fault",
    affects=no_object,
)
DEFAULTS_OF_NEW_STACKS: Final = _corrected(
    "a new stack below the level 0.4.0, without `--defaults`",
    "gets the defaults 0.4.0 once all managers are upgraded",
    "gets the defaults 0.3.0",
    affects=no_object,
)
LINKS_TO_JOINED_NETWORKS: Final = _corrected(
    "`--link` to a container that shares another's network",
    "fails at the start",
    "links to that other container, as with Docker",
    needs_swarm=False,
    affects=no_object,
)
REPEATED_ARGUMENTS: Final = _corrected(
    "a repeated query argument: `node` of a build, `network` of `/traefik`, or `rollback` or "
    "`restoreSecrets` of a service",
    "counts with its last value in some steps",
    "counts with its first value, as every other does",
    affects=no_object,
)
HOST_PORT_DRAINS: Final = _corrected(
    "a stopping task with a host port or `skep.stop-delay`, and without an overlay network",
    "gets its stop signal at once",
    "gets it after its stop delay, and once its pending connections are accepted",
    affects=services(drains_without_overlay),
)
EXCLUSIVE_JOBS: Final = _gated(
    "a migration, a scheduled job or a run of `skep run JOB` whose node is down",
    "starts again elsewhere, although it may still run",
    "waits for the node's return or removal, and fails its deploy or command if the node does not "
    "answer",
    affects=services(may_be_exclusive_job),
)
NEW_SCHEDULES: Final = _corrected(
    "a job that gets a new schedule",
    "runs at once if that schedule has a time since the job's last run",
    "waits for the schedule's next time",
    affects=services(has_schedule),
)
PLANNED_RESTARTS: Final = _gated(
    "a node whose daemon was stopped, while its containers keep running",
    "is `Down` after 15 s",
    "is `Down` after five minutes, or once it stops answering",
    affects=no_object,
)
ANNOUNCED_SHUTDOWNS: Final = _corrected(
    "a node whose daemon stops its containers, as at a shutdown",
    "gets traffic until other nodes miss it, and is at first a warning of `skep status`",
    "gets no traffic, and is an error at once",
    affects=no_object,
)
EQUAL_REVISIONS: Final = _gated(
    "a stack's rollback, if the previous revision equals the current one",
    "changes nothing, warns, and exits with 0",
    "returns to the last revision that differs, or fails if there is none",
    affects=no_object,
)
TASKS_STOPPED_WITH_NODE: Final = _corrected(
    "a server's task that exits with 0 because its node shuts down",
    "has the message `finished`",
    "has the message `finished: stopped with its node`, and `skep status` names the restart",
    affects=no_object,
)
UNKNOWN_STATUS: Final = _gated(
    "`skep status`, while a node has no recent report, or a new leader has not judged the requests "
    "yet",
    "exits with 0, at most with a warning or advice",
    "waits up to five seconds for the evidence, and then names the gap and exits with 1",
    affects=no_object,
)
FAILED_CHECKS: Final = _corrected(
    "`skep status`, while one of its checks fails to run",
    "may exit with 0",
    "reports `check-failed`, and exits with 1",
    affects=no_object,
)
SERVICES_WITHOUT_TASKS: Final = _corrected(
    "a service that has lost its last running task, while the replacement starts",
    "is a change in progress for `skep status`, and a warning after 12 seconds",
    "is an error",
    affects=no_object,
)
PLANNED_GAPS: Final = _gated(
    "a service whose last task was stopped on purpose, as in a stop-first update",
    "is a change in progress for `skep status`, and a warning after 12 seconds",
    "is an error after 8 seconds",
    affects=no_object,
)
HANGING_REQUESTS: Final = _gated(
    "a service whose clients nearly all give up without a response",
    "has the warning `slow-responses` in `skep status`",
    "has that finding as an error",
    affects=no_object,
)
BROKEN_DISKS: Final = _corrected(
    "a node whose disk fails",
    "may stay `Ready` and the leader, and pass `skep status`",
    "is `Disconnected`, hands over leadership, and is an error of `skep status`",
    affects=no_object,
)
HUNG_LEADER_DISKS: Final = _corrected(
    "a leader whose disk hangs",
    "stays the leader, and blocks all changes",
    "hands over leadership, or is an error of `skep status`",
    affects=no_object,
)
SLOW_DISKS: Final = _gated(
    "a node whose disk takes over 8 s for a write",
    "stays `Ready`, and is at most advice of `skep status`",
    "is `Disconnected` and an error, and its tasks that have not started move elsewhere",
    affects=no_object,
)
FULL_DISK_UPDATES: Final = _corrected(
    "a node that is `Disconnected` for a full disk",
    "has the message of a restart, and holds up updates of its stateful tasks' clients",
    "has a message about its disk, and lets these updates proceed",
    affects=no_object,
)
MISSING_MANAGERS: Final = _corrected(
    "a node with the role of a manager, whose manager has stopped or was removed",
    "may pass `skep status`",
    "is an error of `skep status`",
    affects=no_object,
)
PROBES_NOT_RUN: Final = _corrected(
    "a health check that the node cannot run, as with a full `/run`",
    "counts as failed",
    "leaves the container's health as it was",
    needs_swarm=False,
    affects=no_object,
)
WRONG_LEADER_CLOCKS: Final = _gated(
    "a leader whose clock has jumped by over five minutes, or is that far from most nodes'",
    "signs with its own time and runs its schedules, with a warning in `skep status`",
    "admits no node, signs no identity token, and may pause its schedules until the time is "
    "settled; `skep status` has an error",
    affects=no_object,
)
SOCKET_STACKS: Final = _stack_default(
    "a stack with a replicated service that mounts Docker's socket",
    "spreads over the nodes",
    "stays on one node",
)
CLOCK_JUMPS: Final = _corrected(
    "a jump of the leader's clock",
    "moves all deadlines and schedules at once",
    "moves them once the other nodes confirm it",
    affects=no_object,
)
PLAN_NOTES: Final = _corrected(
    "a guess or a difference from Compose, in a stack with the defaults 0.4.0 or later",
    "is not shown",
    "is a note on the standard error, until a deploy has shown it",
    affects=no_object,
)
RECONNECTED_WAIT: Final = _corrected(
    "a command that waits, once a lost daemon answers again",
    'leaves "trying again" as its last line',
    "says so on the standard error",
    affects=no_object,
)
COMPOSE_VALUES: Final = _corrected(
    "`platform: arm64`, a build's context at `github.com/`, several addresses for one of "
    "`extra_hosts`, or an override of one of `devices`",
    "is misread",
    "is read as Compose does",
    affects=services(has_hosts_or_devices),
)
UNDECIDED_CHECKS: Final = _gated(
    "a canary's check whose results are clearly bad, but too few to fail it",
    "is `passing` or `pending`, and lets the step end",
    "is `undecided`, and holds the step",
    affects=services(has_rollouts),
)
PREFIX_REDIRECTS: Final = _gated(
    "`GET /app`, if `skep.http.strip-prefix` removes `/app`",
    "reaches a task as `/`",
    "is redirected to `/app/`",
    affects=services(strips_prefix),
)
SCHEDULED_ATTEMPTS: Final = _gated(
    "a failed run of a job that gets its schedule without a restart policy (in a stack, with the "
    "defaults 0.5.0)",
    "is repeated without a limit",
    "is not repeated",
    affects=no_object,
)
FIRST_PROBES: Final = _gated(
    "the first health check of a stack's task with new data, without `start_period`",
    "runs after at most five seconds",
    "runs after `interval`, as under Compose",
    affects=services(has_checked_data),
)
NEW_DATABASES: Final = _gated(
    "a stack's database that is initializing a new volume",
    "may count as ready, and a rollback removes it at once",
    "is ready once it listens; a rollback waits up to two minutes, and names an interruption",
    affects=services(is_stack_database),
)
FULL_FIRST_START_WAITS: Final = _stack_default(
    "the waits for a task with new data, in a deploy with a short `--deadline`",
    "end after half the deadline",
    "last up to five minutes, and can fail the deploy",
)
STACK_REVISION_NUMBERS: Final = _stack_default(
    "the text about a stack's canary or history",
    "has the service's revision numbers, and every column",
    "has the stack's numbers with commit and message; all columns need `--wide`",
)
KEPT_VARIABLES: Final = _stack_default(
    "a rollback past the change of a credential in a plain variable",
    "restores the replaced credential",
    "keeps the present one, unless you add `--restore-secrets`",
)
COMPLETED_JOBS: Final = _stack_default(
    "the reason of a deploy that is undone after a job, such as a migration",
    "names only the fault",
    "also names that job",
)
ENV_SECRET_SETTINGS: Final = _stack_default(
    "an earlier version of a `.env` secret that differs only in settings, such as `LOG_LEVEL`",
    "returns only with `--restore-secrets`",
    "returns with a deploy or a stack's rollback",
)
KEPT_PHASE_SECRETS: Final = _corrected(
    "a failed deploy with `--keep-secrets`, and a secret that several phases use",
    "gives the services of the later phases the old value",
    "keeps the new value in all services that it has updated",
    affects=no_object,
)
STALE_VARIABLES: Final = _gated(
    "an edited `.env` secret with a replaced credential, such as `GITHUB_PAT`",
    "is deployed with a warning, unless the variable's name has a known ending",
    "needs `--restore-secrets`",
    affects=services(has_env_secret),
)
MASKED_FILES: Final = _corrected(
    "a secret's file, or a part of a secret, in the output of a health check or a hook",
    "is stored and shown",
    "becomes `[secret]`",
    affects=no_object,
)
PROJECT_NAMES: Final = _gated(
    "`skep exec web` or `skep run web` in a project's folder, if nothing else is named `web`",
    "fails, unless `--stack` names the stack",
    "means the project's service",
    affects=no_object,
)
PROJECT_HINTS: Final = _gated(
    "a message of `skep secret` or `skep config` in a project's folder",
    "is the same as elsewhere",
    "suggests `skep promote`, or the name with the stack's prefix",
    affects=no_object,
)
UNHEALTHY_EXITS: Final = _corrected(
    "the error of an unhealthy task that exits with 0 when it is stopped",
    "is `task: non-zero exit (0): unhealthy container`",
    "is `task: unhealthy container`",
    affects=no_object,
)
READY_WITHOUT_TASKS: Final = _corrected(
    "a ready service that loses all its tasks during a deploy",
    "is shown as `ready`",
    "has the message `no task is running`; its `State` stays",
    affects=no_object,
)
HURRIED_ROLLBACKS: Final = _stack_default(
    "`skep stack rollback --now` during a rollback that a user has started",
    "undoes that rollback",
    "hurries it",
)
GUESSES_ABOUT_BUILDS: Final = _gated(
    "a built worker beside its web server, or a database built `FROM` a known image",
    "counts as an unknown program",
    "is recognized by its digest or its base; the next deploy labels such a database",
    affects=services(is_built_with_data),
)
DEPENDENT_BUILDS: Final = _gated(
    "a build that uses the image of another service's build",
    "takes any older image of that name, with a warning, unless it uses `service:`",
    "waits for that build, and takes its digest; a cycle is refused",
    affects=iter_builds_with_siblings,
)
OVERRIDDEN_SECRET_FILES: Final = _gated(
    "the file of an overridden or inactive secret, in a build context",
    "is sent, with a warning",
    "is left out",
    affects=iter_builds_beside_secrets,
)
PRIVATE_BUILD_FILES: Final = _stack_default(
    "`.env`, an env file, or a file in a secret's `command`, in a build context",
    "is sent",
    "is left out, unless `COPY` or a `!` line of `.dockerignore` names it",
)
UNNAMED_HAZARDS: Final = _corrected(
    "a renamed database, a lost port or host, an older checkout, or a node that is down",
    "is missing from a plan's hazards",
    "is a hazard",
    affects=no_object,
)
READINESS_REQUESTS: Final = _stack_default(
    "a new task that fails `GET /`, or keeps a port closed, unlike the old tasks",
    "replaces them; its node sends no request",
    "fails the update",
)
UNREACHABLE_TASKS: Final = _gated(
    "a new task that lacks the old tasks' ports, in a stack or with a route, a rollout or "
    "start-first",
    "counts as running after at most 30 s",
    "fails the update if it listens on a wrong address or port, and is otherwise awaited for 30 s, "
    "or for 90 s in a stack",
    affects=services(has_checked_ports),
)
UNREACHABLE_NEW_SERVICES: Final = _gated(
    "a stack's new service that opens its published or routed ports only on loopback",
    "is deployed, with a warning",
    "fails the deploy",
    affects=no_object,
)
UNREACHABLE_SERVICES: Final = _gated(
    "`skep status` with a task that does not answer on its published or routed ports",
    "gives at most advice",
    "reports `not-answering`",
    affects=no_object,
)
CHANGED_TARGET_PORTS: Final = _gated(
    "a changed target of a published port, or a changed `skep.http.port`",
    "applies at once, also to tasks that do not listen there",
    "applies once half of the tasks listen there",
    affects=no_object,
)
CRASHES_DURING_DEPLOYS: Final = _gated(
    "a new task that crashes after its monitor period, while the deploy still runs",
    "may leave its service `ready`",
    "holds the deploy until a replacement has run for longer",
    affects=no_object,
)
