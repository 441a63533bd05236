"""The changes of behaviour in 0.6.0."""

from __future__ import annotations

from functools import partial
from typing import Final

from skep.api.behavior_changes import predicates
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import no_object, services
from skep.api.compatibility import CompatibilityLevel

_gated: Final = partial(BehaviorChange, level=CompatibilityLevel.V0_6)
_stack_default: Final = partial(_gated, per_stack=True, affects=no_object)

OUTDATED_LIBRARIES: Final = _gated(
    "`skep status`, while a node runs on libraries that its system's updates have replaced",
    "does not report it",
    "warns of `outdated-libraries`, and so exits with 1 under `--strict`",
    affects=no_object,
)
DIFFERENT_LOADS: Final = _gated(
    "a restore or a data copy whose loaded database differs from its dump's inventory",
    "succeeds, at most with a warning",
    "fails, unless the restore has `--no-rollback`",
    affects=no_object,
)
COMPOSE_KEYS_IN_PLANS: Final = _stack_default(
    "the changes that a plan, a deploy or a rollback prints as text",
    "have the API's fields, such as `Env.KEY`, and a line for each new object",
    "have the compose file's keys, such as `environment.KEY`; new secrets, configs or networks "
    "share a line, and so do the fields that `failover` sets",
)
GROUPS_AS_ONE_VOLUME: Final = _gated(
    "the volumes of a replication group",
    "are separate in the tables of `skep volume`, in a prune, and in a restore's plan and status",
    "count as the first member's volume there, and `skep volume prune VOLUME` deletes the kept "
    "copies of all members; `--all` lists each volume",
    affects=services(predicates.is_replication_group),
)
PRIVATE_VALUES: Final = BehaviorChange(
    "a variable, a command, an option or a label with free text, in a plan or a notification",
    "is shown, unless it looks like a credential or comes from an env file",
    "is `(hidden)`, also in JSON; a plan shows it with `--show-values`",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
RUNNING_TASKS_IN_PS: Final = _stack_default(
    "`skep ps`",
    "lists stopped tasks too, and only ports in host mode",
    "lists stopped tasks only with `--all`, a filter or a service's name; it has all published "
    "ports, and during a rollout the column `SIDE`",
)
OUTSIDE_SETTINGS: Final = _stack_default(
    "an environment that inherits a driver's option, a foreign label, a node's path or another "
    "setting that names something outside its stack",
    "is deployed, with a warning",
    "is refused",
)
PRIVATE_SHORT_NAMES: Final = _stack_default(
    "a service's short name on an external network, in an environment whose stack does not have "
    "the project's name",
    "resolves for all stacks on that network",
    "resolves only for its own stack, unless `aliases` lists it",
)
DECLARED_CLEANING: Final = _stack_default(
    "a data copy without `--clean-with` or `clean-with`",
    "is made, with a warning",
    "is refused",
)
PROMOTED_BUILD_SETTINGS: Final = _stack_default(
    "a promotion of an image that was built with other or unknown settings",
    "has a warning",
    "has a blocking hazard",
)
FOREIGN_PROJECTS: Final = _stack_default(
    "a deploy to a stack that another project has deployed",
    "has a warning",
    "has a blocking hazard",
)
UNCHANGED_COMMITS: Final = _stack_default(
    "a deploy of a commit that is older than one whose deploy has changed nothing",
    "has a warning",
    "has a blocking hazard",
)
MAJOR_VERSIONS: Final = _stack_default(
    "another major version of a declared database",
    "has a hazard, and replaces the image; a rollback brings the earlier image back",
    "has a blocking hazard, and PostgreSQL's data is converted; a downgrade is refused, and a "
    "rollback keeps the version of the files: that of the service alone is refused, or pauses",
)
UNCLEANED_COPIES: Final = _gated(
    "`skep status`, while a data copy stays uncleaned after its deploy",
    "does not report it",
    "warns of `uncleaned-copy`, and so exits with 1 under `--strict`",
    affects=no_object,
)
UNAPPLIED_SETTINGS: Final = _gated(
    "`skep status`, while a setting of a declared database is not in effect",
    "does not report it",
    "warns of `unapplied-settings`, and so exits with 1 under `--strict`",
    affects=no_object,
)
UNNAMED_MEMBER_DATA: Final = _stack_default(
    "a deploy that gives a PostgreSQL group its data in a volume of the image",
    "has a warning",
    "has a blocking hazard",
)
DATA_ARCHITECTURES: Final = _gated(
    "a new member, a move, or a restore of files of a declared database, on a node with another "
    "processor architecture",
    "is allowed",
    "is avoided or refused, except for Redis and SQLite",
    affects=services(predicates.has_database_recipe),
)
IMAGES_IN_RECIPES: Final = _gated(
    "the backup of a declared database whose image has its own entrypoint, or a command or "
    "variable that a dump cannot work with",
    "is a dump, which may not load",
    "stops the service, and copies its files",
    affects=services(predicates.has_database_recipe),
)
DRAIN_IN_OUTAGE: Final = _gated(
    "an open request of a task whose replacement waits for it, while no other task of its service "
    "runs, without `skep.http.drain`",
    "delays the stop signal by up to 30 seconds",
    "delays it by up to two seconds",
    affects=services(predicates.has_default_drain),
)
MONITORED_DELAYS: Final = _gated(
    "an update whose delay is longer than its monitor period",
    "ignores a task that fails after the monitor period, and ends without a last delay",
    "monitors each task, also the last, until the delay has passed, as Docker does",
    affects=services(predicates.has_delay_beyond_monitor),
)
FAILED_ROTATIONS: Final = _gated(
    "a rotation with which a service's task fails, unless the failure action is `continue`",
    "pauses the update, and the command exits with 3",
    "returns the service to the version that worked, and the command exits with 1",
    affects=services(predicates.has_secrets_or_configs),
)
FIRST_TRIES: Final = _gated(
    "a stop-first update of a service whose ports are checked",
    "begins with a whole batch, and compares no task once the last old task has stopped",
    "begins with one task unless its parallelism is 0, and still compares with the stopped task",
    affects=services(predicates.may_stop_first),
)
ROTATIONS_IN_ROLLOUTS: Final = BehaviorChange(
    "a rotation during a rollout of another change",
    "replaces the old version's tasks unchecked, and succeeds even if the rollout fails with it",
    "compares each new task with the tasks that it replaces, and fails with the rollout",
    affects=services(predicates.rotates_by_rollout),
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
BROKEN_RESPONSES: Final = _gated(
    "a response that its task breaks off after a 2xx status",
    "counts as a success",
    "counts as an error, which can abort a rollout or roll a release back",
    affects=services(predicates.is_behind_gateway),
)
IMMEDIATE_SECRET_ROLLBACKS: Final = _gated(
    "the rollback of a secret or config, in a service with a canary or blue-green strategy",
    "starts a rollout with all its steps",
    "replaces the tasks in a rolling update",
    affects=services(predicates.rotates_by_rollout),
)
FAILED_ROLLBACK_TARGETS: Final = _gated(
    "the rollback of a secret or config without `--to`, if the previous version has failed",
    "returns to that version",
    "is refused, and names the versions to choose from",
    affects=services(predicates.has_secrets_or_configs),
)
CARRIED_PASSWORDS: Final = _gated(
    "the rotation of a declared database's password, if its stack has a copy, as in a URL",
    "leaves the copy, and locks its service out",
    "changes that secret too and updates its service after the database, or is refused",
    affects=services(predicates.has_database_recipe),
)
SHARED_PASSWORDS: Final = _gated(
    "`docker service rollback` of a declared database or its client, after its password's rotation",
    "gives that service the former password, which locks clients out",
    "keeps the present password with a warning, if the stack's rollbacks keep secrets",
    affects=services(predicates.has_database_recipe),
)
FORMER_PASSWORDS: Final = _gated(
    "a rotation, or a service's creation, update or rollback, with a declared database's former "
    "password",
    "sets that password in the database again, or by a rotation gives it to a client",
    "is refused, except for a rollback that restores secrets",
    affects=services(predicates.has_database_recipe),
)
LOST_RECIPE_PASSWORDS: Final = _gated(
    "a new password of a database that has lost `skep.database`, or that a deploy first declares",
    "has a warning in a rotation, and leaves the name of the declaration's hazard as it is",
    "refuses the rotation if the label is lost, and gives that hazard another name",
    affects=services(predicates.has_database_recipe),
)
PASSWORD_COPIES: Final = _gated(
    "a plan that leaves a service with a declared database's former password",
    "stops only if the password changes, and is a whole value or stands in a URL",
    "also stops for one in a file or a command, and for one that returns",
    affects=services(predicates.has_database_recipe),
)
KEPT_PASSWORDS: Final = _gated(
    "a plan that sets a former password in a database, or any other one after the database's "
    "removal",
    "has a warning",
    "has a blocking hazard",
    affects=services(predicates.has_database_recipe),
)
RENAMED_SECRETS: Final = _gated(
    "a plan that gives a service a secret's replaced value under another name, as by a rename",
    "has a warning",
    "has a blocking hazard",
    affects=services(predicates.has_secrets_or_configs),
)
LAST_TASKS_IN_ABORTS: Final = BehaviorChange(
    "the abort of a rollout whose canary has traffic, while no old task serves",
    "stops the canary's tasks at once",
    "stops each once an old task runs in its place",
    affects=services(predicates.has_rollouts),
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
PAGE_ASSETS: Final = _gated(
    "a browser's request for a script, style or image in a canary without `skep.rollout.sticky`",
    "may reach the other version than its page",
    "follows the cookie `skep-page-…`, which each page sets",
    affects=services(predicates.has_default_stickiness),
)
NEW_STICKY_USERS: Final = _gated(
    "a request in a sticky canary that has no cookie or header yet",
    "is compared with the wide margins for sticky users",
    "is compared with the usual margins",
    affects=services(predicates.has_sticky_rollouts),
)
DRAINED_SWITCHES: Final = _gated(
    "an open connection to an old task when a rollout reaches 100 %, outside the gateway",
    "is reset after about six seconds",
    "is reset after 30 seconds, or after a longer stop grace period",
    affects=services(predicates.has_rollouts),
)
ORDERED_UPDATES: Final = _gated(
    "an update, rollback or rotation of a service while one of its dependencies is being updated",
    "counts the dependency's old tasks, or does not wait. Only a new password is ordered",
    "waits for the dependency's new tasks. A rollout does not pass the dependency's, not even by "
    "`skep rollout complete`, and fails if the dependency is rolled back",
    affects=services(predicates.may_have_dependencies),
)
ONE_ROLLBACK_WARNING: Final = _gated(
    "`skep status` and alerts, after a stack's deploy has been rolled back",
    "report `rollout-aborted` or `update-rolled-back` for its services too",
    "report only `deploy-rolled-back`",
    affects=no_object,
)
UNREACHABLE_PORTS: Final = _gated(
    "a deploy whose new task does not listen on its routed port or on any published port, or only "
    "on its host name's address, without old tasks that did better",
    "succeeds, with a warning",
    "waits for the port until its deadline, and fails; a wrong address fails it after 60 s",
    affects=no_object,
    per_stack=True,
)
JUDGED_ROLLBACKS: Final = _gated(
    "a stack's rollback or the wait for one, if a service's requests keep failing after it",
    "exits with 0",
    "exits with 1, unless it has `--detach`; the rollback stays",
    affects=no_object,
    per_stack=True,
)
FAILURE_RATIOS: Final = BehaviorChange(
    "a stack's deploy, while no more replicas keep failing than `max_failure_ratio` tolerates",
    "is rolled back",
    "goes on",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
KEPT_COUNTS: Final = _stack_default(
    "the rollback of a failed or aborted deploy, for a service that was scaled during the deploy",
    "returns to the replicas from before the deploy",
    "keeps the present replicas",
)
UNPAUSED_ROLLBACKS: Final = _stack_default(
    "a stack's rollback, while a service that it leaves unchanged is in the canary of a rotation",
    "waits for that canary, and pauses with it",
    "does not wait",
)
UNRESOLVED_TAGS: Final = _stack_default(
    "a deploy with a tag that no registry and no local image resolves",
    "warns, and keeps the running digest or lets each node look for the tag",
    "stops at a hazard, unless `--resolve-image` skips that tag",
)
REGISTRY_TAGS: Final = BehaviorChange(
    "a tag that a service runs from its registry, while that registry does not resolve it",
    "means a node's image of that name, or a build of the service's source",
    "is unresolved; a local image needs its digest, and a build needs `--build`",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
GUESSED_CREDENTIALS: Final = _stack_default(
    "a plan with a changed secret or password that no known database reads, or that declares a "
    "database whose password the running clients already have, or its lost recipe had set",
    "has a hazard",
    "has at most a note",
)
APPLIED_SEALED_FILES: Final = _stack_default(
    "a deploy whose sealed file equals an earlier version",
    "keeps the present value with a warning, and exits with 0",
    "applies the file, or stops at a blocking hazard if a replaced credential returns",
)
SEALED_SETTINGS: Final = BehaviorChange(
    "a variable of a sealed file that is no credential, such as `DB_USER`",
    "is revoked with its version, and an edited file with its earlier value is refused",
    "is not revoked, and may return unless `skep secret rotate` has replaced it",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
SEALED_SOURCES: Final = BehaviorChange(
    "a plain file in a build context, after `skep secret seal` has read it",
    "reaches the image",
    "is named in a comment of the sealed file, and left out with a warning",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
SCALING_DURING_UPDATES: Final = _gated(
    "`docker service scale` during a rolling update",
    "starts a new update, whose rollback returns to the running update's spec and the old count",
    "joins the update, whose rollback returns to the earlier spec and keeps the new count",
    affects=no_object,
)
NOTIFIED_WAITS: Final = _gated(
    "a rollout's step that has had its time, but too few requests",
    "sends no notification until it pauses at its deadline",
    "sends one when the wait begins",
    affects=services(predicates.has_rollouts),
)
TRUNCATED_ANSWERS: Final = _stack_default(
    "a new task that breaks off its response to `GET /`, unlike the old tasks",
    "is ready, and replaces them",
    "fails after 30 seconds, unless `skep.readiness` is `listen` or `off`",
)
COMPARED_RELOADS: Final = _gated(
    "a reload after which a task's ports answer worse than before, for 30 seconds",
    "succeeds",
    "fails, unless `skep.readiness` is `listen` or `off`",
    affects=services(predicates.reloads_files),
)
JUDGED_ROTATIONS: Final = _gated(
    "the wait for a rotation, if a service's requests begin to fail with it and keep failing",
    "exits with 0",
    "exits with 1; the version stays",
    affects=services(predicates.has_secrets_or_configs),
)
EMPTIED_CONFIGURATION: Final = _gated(
    "a `daemon.json` that had settings at the last start, and is now empty",
    "selects the defaults",
    "is an error; `{}` selects them",
    affects=no_object,
    needs_swarm=False,
)
LOST_RECORDS: Final = BehaviorChange(
    "an `engine.db` that is empty, or has lost its last changes",
    "makes the daemon delete the containers and images without a record",
    "stops the daemon's start, until the data root has the file `accept-lost-records`",
    affects=no_object,
    is_gated=False,
    needs_swarm=False,
    level=CompatibilityLevel.V0_6,
)
LOST_MEMBERSHIP: Final = BehaviorChange(
    "a node that has lost files in `swarm/`",
    "deletes the others, or its swarm's policies, at its start, or at an init or join",
    "repairs itself, or keeps them in the state `error` until it leaves",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
REFUSED_CLONES: Final = BehaviorChange(
    "a second machine with a node's identity",
    "takes the node's session in turns, and runs all its tasks again",
    "is refused, and runs nothing",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
HELD_WITHOUT_ADDRESS: Final = BehaviorChange(
    "a node that boots without the IP address that you gave it, unless it is the only manager",
    "runs tasks that no other node can reach",
    "waits for the address",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
KEPT_NEWER_COPIES: Final = _gated(
    "the standby copy and the backups of a home whose disk has gone back in time",
    "are overwritten, and expire",
    "stay until the older data is accepted or replaced",
    affects=no_object,
)
REJOINED_HOMES: Final = _gated(
    "`skep node recover` of a node whose machine has joined again with the volume",
    "restores an older backup, with a warning",
    "is refused without `--from-backups`",
    affects=no_object,
)
FAILED_FIRST_DEPLOYS: Final = _gated(
    "`skep status`, after the first deploy of a stack other than a preview has failed",
    "warns of `deploy-rolled-back`",
    "reports it as an error, and so exits with 1",
    affects=no_object,
)
UNDONE_DEPLOYS: Final = _gated(
    "`skep status`, after a change outside a deploy has removed a host name, a published port, a "
    "dependency, or a feature's label",
    "prints advice",
    "reports the error `endpoints-lost` until the next deploy, which makes a revision even without "
    "changes; or warns of `dependency-removed`, or for a day of `labels-lost`",
    affects=no_object,
)
UNDONE_ERRORS: Final = BehaviorChange(
    "`skep status`, once the only tasks whose requests failed are replaced, as by an abort",
    "exits with 1 for another 30 seconds",
    "no longer reports those requests",
    affects=no_object,
    is_gated=False,
    level=CompatibilityLevel.V0_6,
)
STATUS_OF_OUTAGES: Final = _stack_default(
    "`skep stack status` without a wait, while a service has no healthy task after a deploy's end, "
    "or a deployed host name or port is gone",
    "exits with 0, unless the deploy has failed and no task runs",
    "exits with 1",
)
REDIS_CONFIGS: Final = _stack_default(
    "a plan in which a config or secret makes Redis load another file",
    "has no hazard",
    "has a blocking hazard",
)
