"""The changes of behaviour in 0.4.0."""

from __future__ import annotations

from functools import partial
from typing import Final

from skep.api.behavior_changes import predicates
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import no_object, services
from skep.api.compatibility import CompatibilityLevel

_gated: Final = partial(BehaviorChange, level=CompatibilityLevel.V0_4)
# A stored stack keeps its defaults, whatever the release and the level.
_stack_default: Final = partial(_gated, per_stack=True, affects=no_object)
_corrected: Final = partial(_gated, is_gated=False)
_AT_MOST_ADVICE: Final = "is at most advice of `skep status`"
_A_WARNING: Final = "is a warning, so `--strict` exits with 1"

HTTP_RETRIES: Final = _gated(
    "an idempotent request whose task is lost, without `skep.http.retry`",
    "fails once the gateway has sent it",
    "is sent once more, to another task",
    affects=services(predicates.has_default_retries),
)
ABSENT_DAEMON_UPDATES: Final = _gated(
    "an update while a node's daemon is away, if a task with data there shares a network with it",
    "replaces the tasks, although that task cannot answer the new ones",
    "waits for the node, and the old tasks keep running",
    affects=predicates.iter_clients_of_data,
)
JOINS_BEHIND_NAT: Final = _gated(
    "a join from behind NAT without `--advertise-addr`",
    "succeeds, although overlay networks do not reach the node",
    "is refused",
    affects=no_object,
)
PINNED_LOCAL_IMAGES: Final = _gated(
    "a service that `docker` or a stack's deploy writes with an image that only nodes have",
    "gets a warning, and each node runs its own image of that name",
    "is pinned to the newest image of that name, which all nodes run. The first such deploy "
    "replaces its tasks, even if its file has not changed",
    affects=services(predicates.has_unpinned_image),
)
SUGGESTED_COMMANDS: Final = _gated(
    "the commands that `skep status` suggests for nodes, tasks and logs",
    "are those of `docker`, such as `docker service ps`",
    "are those of `skep`, such as `skep service ps`",
    affects=no_object,
)
DEPLOY_LOG: Final = _gated(
    "the progress of a stack's deploy or rollback, without a terminal",
    "has a line for each change of a service's tasks",
    "has a timed line for each step of a rollout, and each result of a service",
    affects=no_object,
)
STACK_BUILDS: Final = _gated(
    "`skep stack deploy` without `--build`, for a service with both `build` and `image`",
    "ignores `build` with a warning",
    "builds the image unless a registry has it",
    affects=no_object,
)
IMAGE_CLEANUP: Final = _gated(
    "an image that a node has pulled for a task, without `image-gc` in daemon.json",
    "stays until a user removes it",
    "is removed once nothing needs it, after a week or when the disk is low",
    affects=no_object,
)
EARLY_PROBES: Final = _gated(
    "a task with a start period, without writable mounts and without its own `start_interval`",
    "is first probed after 5 seconds",
    "is first probed after 0.1 seconds, and then at growing intervals",
    affects=services(predicates.may_be_probed_early),
)
KEPT_LOGS: Final = _gated(
    "`skep stack logs`, without `--kept`, `--grep` or `--until`",
    "prints the logs of the tasks that the managers list, and fails for a removed stack",
    "also prints the kept logs of removed tasks, services and stacks",
    affects=no_object,
)
BACKUP_ADVICE: Final = _gated(
    "`skep status`, for a volume that has a home and no backup",
    "says nothing",
    "prints advice to the standard error, with the same exit code",
    affects=no_object,
)
TWO_MANAGERS_ADVICE: Final = _gated(
    "`skep status`, in a cluster with two managers",
    "says nothing",
    "prints advice to the standard error, with the same exit code",
    affects=no_object,
)
TOP_TRAFFIC: Final = _gated(
    "a table of `skep top` with an HTTP service or its tasks",
    "has only columns of resource usage",
    "adds the columns REQ/S, ERRORS and P95",
    affects=no_object,
)
WHOLE_RELEASES: Final = _gated(
    "a stack's canary, while another service of its deploy crashes",
    "goes on until a slot has crashed three times",
    "waits and refuses a promotion after one crash, and is aborted after two, or after a kill for "
    "lack of memory",
    affects=services(predicates.has_rollouts_in_stack),
)
FINDING_DETAILS: Final = _gated(
    "a finding of `skep status`",
    "has two lines",
    "also has the change that came just before it, and its task's last lines",
    affects=no_object,
)
ROTATION_GATES: Final = _gated(
    "`rotate` or `rollback` of a secret or config, while its rollout waits to be promoted",
    "exits with 0, although the old tasks have the previous version",
    "waits until all tasks have the version",
    affects=services(predicates.rotates_by_rollout),
)
SERVICE_WARNINGS: Final = _gated(
    "a service that has become slow, has often restarted, was killed for lack of memory, or has "
    "a volume that is low on space",
    _AT_MOST_ADVICE,
    _A_WARNING,
    affects=no_object,
)
WAITING_UPDATES: Final = _gated(
    "an update or a canary whose new task fits no node",
    "is a change in progress",
    "is the warning `update-waiting` of `skep status`, so `--strict` exits with 1",
    affects=no_object,
)
DELAYED_STARTS: Final = _gated(
    "a task whose start is overdue",
    "is a change in progress",
    "is the warning `start-delayed` of `skep status`, so `--strict` exits with 1",
    affects=no_object,
)
OVERDUE_JOBS: Final = _gated(
    "a scheduled job whose run takes far longer than usual, or is still going when the next is due",
    _AT_MOST_ADVICE,
    "is the warning `job-overdue`, so `--strict` exits with 1",
    affects=services(predicates.has_schedule),
)
DATA_LEFT_BEHIND: Final = _gated(
    "a service that has left its data on another node",
    _AT_MOST_ADVICE,
    _A_WARNING,
    affects=services(predicates.may_leave_volume),
)
NODE_WARNINGS: Final = _gated(
    "a node with a wrong clock, a scarce disk, or a port that is dropped, taken or not yet open",
    _AT_MOST_ADVICE,
    _A_WARNING,
    affects=no_object,
)
NETWORK_WARNINGS: Final = _gated(
    "a slow or relayed link to the leader, frequent elections, an MTU that is too large, or a "
    "subnet that hides a node's network",
    _AT_MOST_ADVICE,
    _A_WARNING,
    affects=no_object,
)
LOCKOUTS: Final = _gated(
    "a command that would lock its sender out",
    "is refused only for `access apply` and `grant rm`",
    "needs `--force`",
    affects=no_object,
)
PLANS_DURING_DEPLOYS: Final = _gated(
    "`skep stack plan` during a deploy",
    "exits with 0",
    "exits with 1, as a deploy is refused",
    affects=no_object,
)
JOB_PHASES: Final = _gated(
    "a stack's deploy that changes a job which others depend on",
    "changes all services at once",
    "changes the other services once the job has completed",
    affects=predicates.iter_awaited_jobs,
)
SHARED_STATEFUL_VOLUMES: Final = _gated(
    "two stateful services that name one volume",
    "may claim it on two nodes",
    "run on one node, unless constraints keep them apart, and are moved together",
    affects=predicates.iter_stateful_sharers,
)
LAST_TASKS_IN_DRAINS: Final = _gated(
    "`skep node drain` for a service's last tasks, if the other nodes that meet its constraints "
    "cannot take them",
    "stops the service, and exits with 0",
    "keeps them until the deadline, and exits with 6, unless they have a claim",
    affects=no_object,
)
STATUS_COMPARISONS: Final = _gated(
    "a canary without `skep.rollout.compare` that answers with 3xx or 4xx where the old tasks do "
    "not",
    "is promoted",
    "fails the new check `statuses`",
    affects=services(predicates.has_default_comparisons),
)
STREAMS_IN_ROLLBACKS: Final = _gated(
    "a WebSocket or event stream of a task that is rolled back, without `skep.http.drain`",
    "delays the stop signal by 30 seconds",
    "does not delay it",
    affects=services(predicates.has_default_drain),
)
PARTITIONED_NODES: Final = _gated(
    "a node whose tunnels are blocked",
    "gets new tasks, and updates and drains onto it succeed",
    "gets only the tasks that are bound to it, and updates and drains onto it wait",
    affects=no_object,
)
UNSCHEDULABLE_UPDATES: Final = _gated(
    "a stop-first update whose new task lacks room, or has constraints that no node meets",
    "stops the old task",
    "keeps the old task running, and waits",
    affects=services(predicates.has_placement_limits),
)
FORCED_RUNS: Final = _gated(
    "`docker service update --force` on a scheduled job",
    "starts nothing",
    "runs the job",
    affects=services(predicates.has_schedule),
)
OPTIONAL_VAULT_FIELDS: Final = _gated(
    "a template of a secret from Vault that prints an empty nested field, or skips a missing one "
    "by `with` or `range` without `else`",
    "is rendered",
    "fails, and the secret keeps its value",
    affects=predicates.iter_vault_templates,
)
UNSTABLE_SECRETS: Final = _gated(
    "a synced secret for which each read from Vault gives another value",
    "changes at every interval",
    "is refused if it is new, and otherwise is the warning `unstable` of `skep status`",
    affects=predicates.iter_vault_secrets,
)
MISSING_INTERMEDIATES: Final = _gated(
    "an HTTPS certificate that seems to lack its intermediate, in place of one with a full chain",
    "is accepted",
    "is refused",
    affects=services(predicates.has_own_certificate),
)
INVALID_CONTAINER_OPTIONS: Final = _gated(
    "a `--link-local-ip` that is not link-local, or a `--device` that is a directory without "
    "devices",
    "is ignored",
    "is refused, as with Docker",
    needs_swarm=False,
    affects=no_object,
)
COMPOSE_RULES: Final = _stack_default(
    "a new stack's file without Compose-only syntax",
    "is read by Docker's rules, so quotes, `$` and `#` in an `env_file` are part of the value",
    "is read by Compose's rules, unless it is written for a swarm",
)
COMPOSE_SERVICES: Final = _stack_default(
    "a stack's service without `restart`, `ports` or labels of a server that exits with 0",
    "is restarted",
    "has done its work",
)
START_PERIODS: Final = _stack_default(
    "a stack's health check without `start_period`",
    "has none",
    "gets one of five minutes",
)
RELATIVE_BINDS: Final = _stack_default(
    "a stack's relative bind mount",
    "names the client's path, which the node must have",
    "is sent as configs or secrets, or is created on the node if it is missing or empty",
)
COMPOSE_ALIASES: Final = _stack_default(
    "`container_name` and `links` in a stack",
    "get a warning, and `links` with an alias counts as a fixed address",
    "become aliases, which also resolve while a task starts",
)
COMPOSE_NAMES: Final = _stack_default(
    "`{{…}}` that is no placeholder, or a name that a swarm refuses, in a stack",
    "is sent to the swarm as written",
    "is kept as text, or is changed to a valid name",
)
VOLUME_HOMES: Final = _stack_default(
    "a stack's service that writes to a volume",
    "may restart on another node, with an empty volume",
    "stays with its data, which gets a home",
)
SAFE_UPDATES: Final = _stack_default(
    "an update of a stack's service without `order`",
    "stops each task first",
    "starts the replacement first if the two tasks may overlap, and waits for its ports",
)
SAFE_DRAINS: Final = _stack_default(
    "`skep node drain` for a stack's task that no other node can take",
    "stops it, unless it is the last available one and its constraints allow another node",
    "keeps it until the deadline, unless a constraint binds it to its volume's node",
)
STREAMS_AT_STOP: Final = _stack_default(
    "a WebSocket or event stream of a stack's task, without `skep.http.drain`",
    "delays the stop signal",
    "does not delay it",
)
IMAGE_PHASE: Final = _stack_default(
    "a stack's deploy",
    "has no phase `images`, and a first deploy is written at once",
    "pulls new images first, and a first deploy has phases too",
)
JOB_ATTEMPTS: Final = _stack_default(
    "a stack's job that others wait for, without a restart policy",
    "gets three attempts",
    "gets one",
)
KEPT_SECRETS: Final = _stack_default(
    "a rollback of a stack or its service, or a deploy with a secret's outdated file",
    "restores the secret's old value, unless you add `--keep-secrets`",
    "keeps the present value, unless you add `--restore-secrets`",
)
SECOND_ROLLBACK: Final = _stack_default(
    "a stack's second rollback",
    "undoes the first",
    "goes further back, or fails if there is no earlier revision",
)
KEPT_FORCE_UPDATE: Final = _stack_default(
    "a stack's rollback after `docker service update --force`",
    "restarts that service's tasks again",
    "leaves them running",
)
CAREFUL_PLANS: Final = _stack_default(
    "a stack's plan",
    "does not warn of an unchanged service that is down",
    "warns of that service, and its ID covers the specs of new services",
)
CHECKOUT_COMMITS: Final = _stack_default(
    "a stack's revision",
    "records a commit only with `--commit`",
    "records the commit of the checkout",
)
VAULT_VALUES: Final = _corrected(
    "a template of a secret from Vault that prints a missing nested field",
    "prints `<no value>`",
    "fails, and the secret keeps its value",
    affects=predicates.iter_vault_templates,
)
VAULT_EXPIRY: Final = _corrected(
    "a credential from Vault that expires without a lease",
    "expires in the task",
    "is fetched again in time",
    affects=predicates.iter_vault_secrets,
)
RAFT_TICKS: Final = _corrected(
    "a swarm's `ElectionTick` or `HeartbeatTick` above the default",
    "is ignored",
    "applies once all managers are upgraded",
    affects=predicates.iter_slow_ticks,
)
UNUSABLE_CERTIFICATES: Final = _corrected(
    "an HTTPS certificate that all clients reject",
    "replaces a working one",
    "is refused in place of a working one",
    affects=no_object,
)
DISCONNECTED_NODES: Final = _corrected(
    "a node that has lost its connection",
    "is `Ready`, and after 6 s `Down`",
    "is `Disconnected`, and after 12.5 s `Down`, or later with `--dispatcher-heartbeat`",
    affects=no_object,
)
TASKS_WITH_DOWN_DATA: Final = _corrected(
    "a task whose data is on a down node",
    "gets the desired state `Shutdown`, and a new task waits for the node",
    "keeps the desired state `Running`, and goes on if the node returns",
    affects=services(predicates.is_stateful),
)
HIDDEN_COMMANDS: Final = _corrected(
    "a user without `reveal` or `logs`",
    "sees command lines, images' variables, builds' arguments and health checks' output",
    "sees `(hidden)` for command lines, images' variables, builds' arguments and health checks' "
    "output",
    affects=no_object,
)
AUDIT_DETAILS: Final = _corrected(
    "the details of a write in `skep audit`",
    "hold only the request's values",
    "continue with what has changed",
    affects=no_object,
)
AUDIT_OBJECTS: Final = _corrected(
    "the `Object` of an audit record",
    "is the id by which a request names a node or a plugin, and is empty for a refused list of "
    "one object",
    "is the name, with the id in `ObjectID`",
    affects=no_object,
)
DEPLOY_MESSAGES: Final = _corrected(
    "a service's message in a stack's deploy or status",
    "says `revision 2` of a rollout, and does not count old tasks",
    "says `revision 2 of the service`, and counts the tasks that still run as before",
    affects=no_object,
)
SLOW_CRASH_LOOPS: Final = _corrected(
    "a service whose tasks keep crashing after more than 10 seconds",
    "counts as healthy between two crashes",
    "is an error of `skep status`, and fails a deploy that is still in progress",
    affects=no_object,
)
SERVICE_ERRORS: Final = _corrected(
    "a service whose requests fail or whose volume is full, or a scheduled job during the run "
    "after a failed one",
    "counts as healthy",
    "is an error of `skep status`",
    affects=no_object,
)
LATE_EXITS: Final = _corrected(
    "a task with `skep.may-exit` that exits with 0 after five minutes or more, if nothing needs it",
    "is the error `exited` of `skep status`, unless it is restarted",
    "is at most the warning `exited`, so only `--strict` exits with 1",
    affects=services(predicates.may_exit),
)
DEPENDENCIES_AT_RESTARTS: Final = _corrected(
    "`skep.depends_on` for a release that has run",
    "holds back its restarts, moves and new replicas",
    "holds back nothing",
    affects=services(predicates.has_dependencies),
)
JOBS_IN_ROLLBACKS: Final = _corrected(
    "a job that has not completed, in a stack's rollback",
    "runs with its old spec",
    "gets its old spec, does not run, and counts as complete",
    affects=services(predicates.is_deployed_job),
)
DEPLOY_REASONS: Final = _corrected(
    "the reason of a failed deploy",
    "is repeated in the progress, and for each task",
    "is printed once, above the failed tasks and their last output",
    affects=no_object,
)
VOLUME_PREFERENCE: Final = _corrected(
    "a new task of a service that writes to a named volume",
    "goes to the least loaded node, and may be rebalanced",
    "prefers the node that has the volume, and stays there",
    affects=services(predicates.may_leave_volume),
)
PAUSED_NODE_REASONS: Final = _corrected(
    "the reason of a slot whose node restarts or has a full disk",
    "says that the node is down",
    "says that it takes no new tasks",
    affects=no_object,
)
HANDOVERS: Final = _corrected(
    "a stop-first update, rollback, rotation or drain",
    "stops a task, and then pulls and waits for the dependencies",
    "stops a task once the image is there and the dependencies are met",
    affects=no_object,
)
FORWARDED_HEADERS: Final = _corrected(
    "a request through the gateway",
    "lacks `X-Real-IP` and `X-Forwarded-Port`",
    "has them, and its `Forwarded` agrees with a trusted proxy's `X-Forwarded-…`",
    affects=services(predicates.is_behind_gateway),
)
PATH_SPELLINGS: Final = _corrected(
    "another spelling of a route's path, such as `/%61pi`, `//api` or `/api;id=1`",
    "misses the route",
    "reaches it",
    affects=services(predicates.has_path_route),
)
PAUSED_NODES: Final = _corrected(
    "a node whose disk is full, or whose daemon restarts",
    "is not reported",
    "is a warning of `skep status`",
    affects=no_object,
)
BROKEN_PATHS: Final = _corrected(
    "a node that cannot reach a peer or a manager",
    "passes `skep status`, `skep doctor` and `skep network doctor`",
    "is an error of `skep doctor`, and for a peer of all three",
    affects=no_object,
)
NODE_ERRORS: Final = _corrected(
    "a full disk, a stopped, paused or disconnected task, a hanging pull or gateway, or a "
    "firewall that stays flushed",
    "is at most a warning",
    "is an error of `skep status`",
    affects=no_object,
)
AUTOMATIC_SUBNETS: Final = _corrected(
    "a new automatic subnet",
    "may overlap a node's own network",
    "avoids the networks of all nodes",
    affects=no_object,
)
OVERLAY_MTU: Final = _corrected(
    "the MTU of a container's routes on an overlay network without the MTU option",
    "stays as it was created",
    "follows the narrowest link between nodes",
    affects=no_object,
)
SWARM_CHANGE_WAITS: Final = _corrected(
    "a change of autolock or of a node's role",
    "returns when it is stored",
    "returns when it has taken effect",
    affects=no_object,
)
LLB_ATTRIBUTES: Final = _corrected(
    "an attribute or option of an LLB source that Skep cannot apply, such as a context's checksum",
    "is ignored",
    "is refused",
    needs_swarm=False,
    affects=no_object,
)
STOPPED_EXECS: Final = _corrected(
    "the start of an exec whose container has stopped",
    "gets 409",
    "gets 404, as with Docker",
    needs_swarm=False,
    affects=no_object,
)
PEER_IMAGES: Final = _corrected(
    "a task's image that is pinned by digest",
    "comes from its registry",
    "comes from other nodes where it can, so TCP port 2378 should be open between all nodes",
    affects=no_object,
)
