"""The table of changes between releases that can affect scripts.

A gated change applies only at or above the level that introduced it. A stack records the level at
which it was created, as its `StackDefaults`, and changes `per_stack` follow that one.

The code, `skep upgrade --check`, the plan of `skep cluster upgrade` and the manual all take the
changes from this table. To add one, write its row above `CHANGES`, and run `make reference`.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

from msgspec import Struct

from skep.api.compatibility import CompatibilityLevel


class BehaviorChange(Struct, frozen=True):
    """A difference between two releases.

    subject, before, after:  the old and new behaviour. `subject` followed by either `before` or
        `after` forms a sentence.
    is_gated:  whether older levels keep the old behaviour. If False, the change always applies.
    needs_swarm:  the change does not affect nodes outside a swarm.
    level:  that of the release which made the change.
    per_stack:  the level that a stack has recorded decides, and not the cluster's.
    """

    subject: str
    before: str
    after: str
    is_gated: bool = True
    needs_swarm: bool = True
    level: CompatibilityLevel = CompatibilityLevel.V0_3
    per_stack: bool = False

    def describe(self) -> str:
        """Describe the old and new behaviour on one line, since `after` may refer to `before`."""
        return f"{self.subject}. Old: {self.before}. New: {self.after}."

    def is_newer_than(self, level: CompatibilityLevel) -> bool:
        """Return whether the change was introduced after the given level."""
        return level.is_below(self.level)

    def is_disabled_at(self, level: CompatibilityLevel) -> bool:
        """Return whether a cluster at the given level keeps the old behaviour."""
        return self.is_gated and self.is_newer_than(level)


def _ungated(
    subject: str,
    before: str,
    after: str,
    *,
    needs_swarm: bool = True,
    level: CompatibilityLevel = CompatibilityLevel.V0_3,
) -> BehaviorChange:
    """Return a change that applies at every compatibility level."""
    return BehaviorChange(
        subject, before, after, is_gated=False, needs_swarm=needs_swarm, level=level
    )


_corrected_in_0_4: Final = partial(_ungated, level=CompatibilityLevel.V0_4)
_corrected_in_0_5: Final = partial(_ungated, level=CompatibilityLevel.V0_5)
_stack_default_of_0_4: Final = partial(
    BehaviorChange, level=CompatibilityLevel.V0_4, per_stack=True
)


ROLLOUT_STATES: Final = BehaviorChange(
    "a rollout's `UpdateStatus`",
    "is `paused` at a gate, where `docker service update` exits with 1, and `rollback_completed` "
    "after an abort",
    "is `updating` at a gate, where `docker service update` waits, and `rollback_paused` after an "
    "abort",
)
ROLLOUT_STATUS: Final = BehaviorChange(
    "`skep rollout status`",
    "prints one line, and with `--watch` waits at every pause, and exits with 0 or 1",
    "also prints tables, and with `--watch` exits with 3 at a failure's pause and 5 after an error",
)
HISTORIES: Final = BehaviorChange(
    "`skep service history` and `skep rollout history`",
    "print four columns",
    "add the column CHANGES, and the latter also lists past rollouts",
)
ROTATION_WAITS: Final = BehaviorChange(
    "`skep secret rotate` and `skep config rotate`",
    "print one line and return; they wait only with `--wait` or `--timeout`",
    "wait for the services, and fail if one does not take the version",
)
DOCKER_CONTEXT: Final = BehaviorChange(
    "a `skep` command of 0.2.0 on a node, without `-H`, `--context` or `DOCKER_HOST`",
    "uses the node's daemon",
    "uses Docker's current context",
    needs_swarm=False,
)
DOCTOR_EXPIRY: Final = BehaviorChange(
    "`skep doctor`",
    "only warns of a secret or certificate that is about to expire",
    "fails for such a secret or certificate",
)
MISTYPED_LABELS: Final = BehaviorChange(
    "a mistyped or misplaced `skep.` label",
    "gets a warning",
    "is refused",
    needs_swarm=False,
)
FILE_MODE_ZERO: Final = BehaviorChange(
    "a secret or config with mode 0", "gets mode 0444", "gets mode 0, as with Docker"
)
PRUNE_EXCLUSIONS: Final = BehaviorChange(
    "a prune with several `label!=` filters",
    "keeps objects that have any of these labels",
    "keeps only objects that have all of them, as with Docker",
    needs_swarm=False,
)
DRAIN_ORDER: Final = BehaviorChange(
    "a drain without `skep.drain.order`",
    "stops each task before its replacement starts",
    "starts the replacement first if the two tasks may overlap",
)
TRAEFIK_DELAY: Final = BehaviorChange(
    "a task with Traefik's labels and no `skep.stop-delay`",
    "stops at once",
    "stops 18 seconds after it leaves Traefik's list",
)
HTTP_RETRIES: Final = BehaviorChange(
    "an idempotent request whose task is lost, without `skep.http.retry`",
    "fails once the gateway has sent it",
    "is sent once more, to another task",
    level=CompatibilityLevel.V0_4,
)
ABSENT_DAEMON_UPDATES: Final = BehaviorChange(
    "an update while a node's daemon is away, if a task with data there shares a network with it",
    "replaces the tasks, although that task cannot answer the new ones",
    "waits for the node, and the old tasks keep running",
    level=CompatibilityLevel.V0_4,
)
JOINS_BEHIND_NAT: Final = BehaviorChange(
    "a join from behind NAT without `--advertise-addr`",
    "succeeds, although overlay networks do not reach the node",
    "is refused",
    level=CompatibilityLevel.V0_4,
)
PINNED_LOCAL_IMAGES: Final = BehaviorChange(
    "a service that `docker` or a stack's deploy writes with an image that only nodes have",
    "gets a warning, and each node runs its own image of that name",
    "is pinned to the newest image of that name, which all nodes run. The first such deploy "
    "replaces its tasks, even if its file has not changed",
    level=CompatibilityLevel.V0_4,
)
SUGGESTED_COMMANDS: Final = BehaviorChange(
    "the commands that `skep status` suggests for nodes, tasks and logs",
    "are those of `docker`, such as `docker service ps`",
    "are those of `skep`, such as `skep service ps`",
    level=CompatibilityLevel.V0_4,
)
DEPLOY_LOG: Final = BehaviorChange(
    "the progress of a stack's deploy or rollback, without a terminal",
    "has a line for each change of a service's tasks",
    "has a timed line for each phase, step of a rollout, and result of a service",
    level=CompatibilityLevel.V0_4,
)
STACK_BUILDS: Final = BehaviorChange(
    "`skep stack deploy` without `--build`, for a service with both `build` and `image`",
    "ignores `build` with a warning",
    "builds the image unless a registry has it",
    level=CompatibilityLevel.V0_4,
)
IMAGE_CLEANUP: Final = BehaviorChange(
    "an image that a node has pulled for a task, without `image-gc` in daemon.json",
    "stays until a user removes it",
    "is removed once nothing needs it, after a week or when the disk is low",
    level=CompatibilityLevel.V0_4,
)
EARLY_PROBES: Final = BehaviorChange(
    "a task with a start period, without writable mounts and without its own `start_interval`",
    "is first probed after 5 seconds",
    "is first probed after 0.1 seconds, and then at growing intervals",
    level=CompatibilityLevel.V0_4,
)
KEPT_LOGS: Final = BehaviorChange(
    "`skep stack logs`, without `--kept`, `--grep` or `--until`",
    "prints the logs of the tasks that the managers list, and fails for a removed stack",
    "also prints the kept logs of removed tasks, services and stacks",
    level=CompatibilityLevel.V0_4,
)
BACKUP_ADVICE: Final = BehaviorChange(
    "`skep status`, for a volume that has a home and no backup",
    "says nothing",
    "prints advice to the standard error, with the same exit code",
    level=CompatibilityLevel.V0_4,
)
TWO_MANAGERS_ADVICE: Final = BehaviorChange(
    "`skep status`, in a cluster with two managers",
    "says nothing",
    "prints advice to the standard error, with the same exit code",
    level=CompatibilityLevel.V0_4,
)
TOP_TRAFFIC: Final = BehaviorChange(
    "a table of `skep top` with an HTTP service or its tasks",
    "has only columns of resource usage",
    "adds the columns REQ/S, ERRORS and P95",
    level=CompatibilityLevel.V0_4,
)
WHOLE_RELEASES: Final = BehaviorChange(
    "a stack's canary, while another service of its deploy crashes",
    "goes on until a slot has crashed three times",
    "waits and refuses a promotion after one crash, and is aborted after two, or after a kill for "
    "lack of memory",
    level=CompatibilityLevel.V0_4,
)
FINDING_DETAILS: Final = BehaviorChange(
    "a finding of `skep status`",
    "has two lines",
    "also has the change that came just before it, and its task's last lines",
    level=CompatibilityLevel.V0_4,
)
ROTATION_GATES: Final = BehaviorChange(
    "`rotate` or `rollback` of a secret or config, while its rollout waits to be promoted",
    "exits with 0, although the old tasks have the previous version",
    "waits until all tasks have the version",
    level=CompatibilityLevel.V0_4,
)

COMPOSE_RULES: Final = _stack_default_of_0_4(
    "a new stack's file without Compose-only syntax",
    "is read by Docker's rules, so quotes, `$` and `#` in an `env_file` are part of the value",
    "is read by Compose's rules, unless it is written for a swarm",
)
COMPOSE_SERVICES: Final = _stack_default_of_0_4(
    "a stack's service without `restart`, `ports` or labels of a server that exits with 0",
    "is restarted",
    "has done its work",
)
_OTHER_PARTS_OF_COMPOSE_SERVICES: Final = (
    _stack_default_of_0_4(
        "a stack's health check without `start_period`",
        "has none",
        "gets one of five minutes",
    ),
    _stack_default_of_0_4(
        "a stack's relative bind mount",
        "names the client's path, which the node must have",
        "is sent as configs or secrets, or is created on the node if it is missing or empty",
    ),
    _stack_default_of_0_4(
        "`container_name` and `links` in a stack",
        "get a warning, and `links` with an alias counts as a fixed address",
        "become aliases, which also resolve while a task starts",
    ),
    _stack_default_of_0_4(
        "`{{…}}` that is no placeholder, or a name that a swarm refuses, in a stack",
        "is sent to the swarm as written",
        "is kept as text, or is changed to a valid name",
    ),
)
VOLUME_HOMES: Final = _stack_default_of_0_4(
    "a stack's service that writes to a volume",
    "may restart on another node, with an empty volume",
    "stays with its data, which gets a home",
)
SAFE_UPDATES: Final = _stack_default_of_0_4(
    "an update of a stack's service without `order`",
    "stops each task first",
    "starts the replacement first if the two tasks may overlap, and waits for its ports",
)
_OTHER_PART_OF_SAFE_UPDATES: Final = _stack_default_of_0_4(
    "`skep node drain` for a stack's task that no other node can take",
    "stops it, unless it is the last available one and its constraints allow another node",
    "keeps it until the deadline, unless a constraint binds it to its volume's node",
)
STREAMS_AT_STOP: Final = _stack_default_of_0_4(
    "a WebSocket or event stream of a stack's task, without `skep.http.drain`",
    "delays the stop signal",
    "does not delay it",
)
IMAGE_PHASE: Final = _stack_default_of_0_4(
    "a stack's deploy",
    "has no phase `images`, and a first deploy is written at once",
    "pulls new images first, and a first deploy has phases too",
)
JOB_ATTEMPTS: Final = _stack_default_of_0_4(
    "a stack's job that others wait for, without a restart policy",
    "gets three attempts",
    "gets one",
)
KEPT_SECRETS: Final = _stack_default_of_0_4(
    "a rollback of a stack or its service, or a deploy with a secret's outdated file",
    "restores the secret's old value, unless you add `--keep-secrets`",
    "keeps the present value, unless you add `--restore-secrets`",
)
SECOND_ROLLBACK: Final = _stack_default_of_0_4(
    "a stack's second rollback",
    "undoes the first",
    "goes further back, or fails if there is no earlier revision",
)
KEPT_FORCE_UPDATE: Final = _stack_default_of_0_4(
    "a stack's rollback after `docker service update --force`",
    "restarts that service's tasks again",
    "leaves them running",
)
CAREFUL_PLANS: Final = _stack_default_of_0_4(
    "a stack's plan",
    "shows all values, and does not warn of an unchanged service that is down",
    "hides values from env files, warns of that service, and its ID covers the specs of new "
    "services",
)
CHECKOUT_COMMITS: Final = _stack_default_of_0_4(
    "a stack's revision",
    "records a commit only with `--commit`",
    "records the commit of the checkout",
)
ADDRESSES_WITHOUT_NETWORK: Final = BehaviorChange(
    "`--ip` or `--ip6` with the network `none`, `host` or `container:NAME`",
    "is ignored, with a warning",
    "is refused, as with Docker",
    needs_swarm=False,
    level=CompatibilityLevel.V0_5,
)
EXPOSED_PORTS_OF_JOINED_NETWORK: Final = BehaviorChange(
    "`--expose` with the network `container:NAME`",
    "is accepted",
    "is refused, as with Docker",
    needs_swarm=False,
    level=CompatibilityLevel.V0_5,
)
VOLUME_SETS: Final = BehaviorChange(
    "a backup or a restore of one of a service's volumes",
    "takes that volume alone",
    "takes the service's set of volumes",
    level=CompatibilityLevel.V0_5,
)
PRIVATE_DATA: Final = BehaviorChange(
    "a volume or folder with a home, unless it is shared",
    "accepts other stacks as writers, and `skep run` with its only writer's command",
    "refuses both, also in a parent or child folder",
    level=CompatibilityLevel.V0_5,
    per_stack=True,
)
GROUPED_FINDINGS: Final = BehaviorChange(
    "the text of `skep status`",
    "has an entry for each finding",
    "counts the checks, marks findings as `unknown`, and lists the effects of a node's fault under "
    "that fault",
    level=CompatibilityLevel.V0_5,
)

DRAIN_BUDGET: Final = _ungated(
    "a drain",
    "moves all tasks at once",
    "moves a quarter of a service's tasks at a time, or `skep.max-unavailable`",
)
ROLLOUT_ENDPOINTS: Final = _ungated(
    "a rollout that changes or removes a published port, network or alias",
    "cuts the old tasks off",
    "is refused",
)
ROLLOUT_CONNECTIONS: Final = _ungated(
    "a rollout",
    "keeps connections to a side without a share, and the checks that it began with",
    "resets those connections, and follows changed labels of checks",
)
REMOVAL_IN_USE: Final = _ungated(
    "a secret, config or network that only old tasks or a rollout need",
    "can be removed",
    "cannot be removed",
)
NEW_LABELS: Final = _ungated(
    "a label of a feature of 0.3.0, such as `skep.stateful`",
    "has no effect",
    "takes effect, and a new invalid value is refused",
)
MOVED_TAGS: Final = _ungated(
    "a task whose image has no digest", "uses the node's image", "pulls it if its tag has moved"
)
INGRESS_ADDRESSES: Final = _ungated(
    "a service or task on `ingress`", "shows an IPv4 and an IPv6 address", "shows only the first"
)
SERVICE_LOGS: Final = _ungated(
    "`docker service logs`", "orders lines within each task", "orders all lines by time"
)
TASK_INSPECTION: Final = _ungated(
    "`docker inspect TASK_ID`", "shows the task's fields", "also shows the container's fields"
)
FAILURE_DETECTION: Final = _ungated(
    "a lost node or manager",
    "is noticed after a fixed time",
    "is noticed some seconds later, and more than ten nodes are marked down gradually",
)
OLD_NODES: Final = _ungated(
    "a half-upgraded cluster",
    "accepts features that its older nodes ignore",
    "refuses them with 409, and `docker node ls` marks the older nodes",
)
MANAGER_TLS: Final = _ungated(
    "port 2377",
    "accepts TLS 1.2",
    "requires TLS 1.3, and a root CA with an RSA key below 2,048 bits gets a warning",
)
STANDALONE_MANAGERS: Final = _ungated(
    "a standalone manager",
    "records `Skep-Author`, and with a TLS port ends at SIGHUP",
    "records its socket's peer, and reloads the TLS files",
)
SERVER_VERSION: Final = _ungated(
    "the server's version in `docker version` and `docker info`",
    "is Skep's",
    "is Docker's; Skep's is in the component `Skep`",
    needs_swarm=False,
)
OLD_API_VERSIONS: Final = _ungated(
    "a request of an older API version",
    "gets the newest fields and defaults",
    "gets those of its version: 1.44 has no `FirewallBackend`, and no count of an image's "
    "`Containers`",
    needs_swarm=False,
)
COMMAND_OUTPUT: Final = _ungated(
    "`skep`",
    "exits with 2 without a command, and prints errors with `rpc error: code = …`",
    "prints its help and exits with 0, and omits that prefix",
    needs_swarm=False,
)
SECURITY_PROFILES: Final = _ungated(
    "a container",
    "has no AppArmor profile or SELinux labels, and a cgroup in `/skep`",
    "gets the host's default profile, and a systemd scope on cgroup v2",
    needs_swarm=False,
)
DATA_ROOT_BINDS: Final = _ungated(
    "a bind of the data root, its parents or its children",
    "is `rprivate`",
    "is `rslave`",
    needs_swarm=False,
)
DOCKER_SOCKET: Final = _ungated(
    "a task that mounts `/var/run/docker.sock`", "gets that file", "gets Skep's socket"
)
PULLED_PLATFORMS: Final = _ungated(
    "`docker pull --platform`",
    "replaces the name's image",
    "adds a platform to the name",
    needs_swarm=False,
)
LAYER_DIGESTS: Final = _ungated(
    "a layer that is compressed again",
    "has zlib's digest",
    "has another; image IDs stay",
    needs_swarm=False,
)
TAR_CONTEXTS: Final = _ungated(
    "a build's tar context",
    "is used as it is",
    "follows Docker's rules for `.dockerignore`, owners and attributes",
    needs_swarm=False,
)
INPUT_LIMITS: Final = _ungated(
    "a very large JSON body, template, check, Dockerfile, ignore file or set of labels",
    "can stall the daemon",
    "is refused",
    needs_swarm=False,
)
LARGE_UPLOADS: Final = _ungated(
    "the connection of a large `docker cp`",
    "stays open",
    "may be closed afterwards",
    needs_swarm=False,
)
DAEMON_SETTINGS: Final = _ungated(
    "the daemon",
    "does not start with an unknown `log-driver`, or `tlsverify` without `tlscacert`",
    "starts; containers with that driver fail, and the port admits only users who log in",
    needs_swarm=False,
)
HOST_SETTINGS: Final = _ungated(
    "the host",
    "keeps its packages and limits",
    "gets HAProxy, and higher limits for neighbour tables and a manager's open files",
    needs_swarm=False,
)

FORCED_RUNS: Final = _corrected_in_0_4(
    "`docker service update --force` on a scheduled job", "starts nothing", "runs the job"
)
VAULT_VALUES: Final = _corrected_in_0_4(
    "a template of a secret from Vault",
    "prints a missing or empty nested field",
    "fails for a missing or empty field at any depth, and the secret keeps its value",
)
VAULT_EXPIRY: Final = _corrected_in_0_4(
    "a credential from Vault that expires without a lease",
    "expires in the task, or changes a synced secret at every interval",
    "is fetched again in time, and is refused for a new synced secret",
)
_OTHER_CORRECTIONS_IN_0_4: Final = (
    _corrected_in_0_4(
        "a swarm's `ElectionTick` or `HeartbeatTick` above the default",
        "is ignored",
        "applies once all managers are upgraded",
    ),
    _corrected_in_0_4(
        "an HTTPS certificate that clients cannot use",
        "replaces a working one",
        "is refused in place of a working one",
    ),
    _corrected_in_0_4(
        "a node that has lost its connection",
        "is `Ready`, and after 6 s `Down`",
        "is `Disconnected`, and after 12.5 s `Down`, or later with `--dispatcher-heartbeat`",
    ),
    _corrected_in_0_4(
        "a task whose data is on a down node",
        "gets the desired state `Shutdown`, and a new task waits for the node",
        "keeps the desired state `Running`, and goes on if the node returns",
    ),
    _corrected_in_0_4(
        "a command that would lock its sender out",
        "is refused only for `access apply` and `grant rm`",
        "needs `--force`",
    ),
    _corrected_in_0_4(
        "a user without `reveal` or `logs`",
        "sees command lines, images' variables, builds' arguments and health checks' output",
        "sees `(hidden)` for command lines, images' variables, builds' arguments and health "
        "checks' output",
    ),
    _corrected_in_0_4(
        "the details of a write in `skep audit`",
        "hold only the request's values",
        "continue with what has changed",
    ),
    _corrected_in_0_4(
        "the `Object` of an audit record",
        "is the id by which a request names a node or a plugin, and is empty for a refused "
        "list of one object",
        "is the name, with the id in `ObjectID`",
    ),
    _corrected_in_0_4(
        "a service's message in a stack's deploy or status",
        "says `revision 2` of a rollout, and does not count old tasks",
        "says `revision 2 of the service`, and counts the tasks that still run as before",
    ),
    _corrected_in_0_4(
        "`skep stack plan` during a deploy", "exits with 0", "exits with 1, as a deploy is refused"
    ),
    _corrected_in_0_4(
        "a service whose tasks keep crashing after more than 10 seconds",
        "counts as healthy between two crashes",
        "is an error of `skep status`, and fails a deploy that is still in progress",
    ),
    _corrected_in_0_4(
        "a service whose requests fail or whose volume is full, or a scheduled job during the "
        "run after a failed one",
        "counts as healthy",
        "is an error of `skep status`",
    ),
    _corrected_in_0_4(
        "a service that has become slow, restarts often, was killed for lack of memory, or has "
        "a volume that is low on space",
        "is not reported",
        "is a warning of `skep status`, so `--strict` exits with 1",
    ),
    _corrected_in_0_4(
        "an update or a canary whose new task fits no node",
        "is a change in progress",
        "is the warning `update-waiting` of `skep status`, so `--strict` exits with 1",
    ),
    _corrected_in_0_4(
        "a scheduled job whose run takes far longer than usual, or is still going when "
        "the next is due",
        "is not reported",
        "is the warning `job-overdue` of `skep status`, so `--strict` exits with 1",
    ),
    _corrected_in_0_4(
        "a task with `skep.may-exit` that exits with 0 after five minutes or more, if "
        "nothing needs it",
        "is the error `exited` of `skep status`, unless it is restarted",
        "is at most the warning `exited`, so only `--strict` exits with 1",
    ),
    _corrected_in_0_4(
        "`skep.depends_on` for a release that has run",
        "holds back its restarts, moves and new replicas",
        "holds back nothing",
    ),
    _corrected_in_0_4(
        "a stack's deploy that changes a job which others depend on",
        "changes all services at once",
        "changes the other services once the job has completed",
    ),
    _corrected_in_0_4(
        "a job that has not completed, in a stack's rollback",
        "runs with its old spec",
        "gets its old spec, does not run, and counts as complete",
    ),
    _corrected_in_0_4(
        "the reason of a failed deploy",
        "is repeated in the progress, and for each task",
        "is printed once, above the failed tasks and their last output",
    ),
    _corrected_in_0_4(
        "a new task of a service that writes to a named volume",
        "goes to the least loaded node, and may be rebalanced",
        "prefers the node that has the volume, and stays there",
    ),
    _corrected_in_0_4(
        "a service that has left its data on another node",
        "is not reported",
        "is a warning of `skep status`, so `--strict` exits with 1",
    ),
    _corrected_in_0_4(
        "two stateful services that name one volume",
        "may claim it on two nodes",
        "run on one node, unless constraints keep them apart, and are moved together",
    ),
    _corrected_in_0_4(
        "the reason of a slot whose node restarts or has a full disk",
        "says that the node is down",
        "says that it takes no new tasks",
    ),
    _corrected_in_0_4(
        "a stop-first update, rollback, rotation or drain",
        "stops a task, and then looks for a node and pulls",
        "stops a task once its replacement can start",
    ),
    _corrected_in_0_4(
        "`skep node drain` for a service's last tasks, if the other nodes that meet its "
        "constraints cannot take them",
        "stops the service, and exits with 0",
        "keeps them until the deadline, and exits with 6, unless they have a claim",
    ),
    _corrected_in_0_4(
        "a canary that answers with 3xx or 4xx where the old tasks do not",
        "is promoted",
        "fails the new check `statuses`",
    ),
    _corrected_in_0_4(
        "a WebSocket or event stream of a task that is rolled back, without `skep.http.drain`",
        "delays the stop signal by 30 seconds",
        "does not delay it",
    ),
    _corrected_in_0_4(
        "a request through the gateway",
        "lacks `X-Real-IP` and `X-Forwarded-Port`",
        "has them, and its `Forwarded` agrees with a trusted proxy's `X-Forwarded-…`",
    ),
    _corrected_in_0_4(
        "another spelling of a route's path, such as `/%61pi`, `//api` or `/api;id=1`",
        "misses the route",
        "reaches it",
    ),
    _corrected_in_0_4(
        "a node whose disk is full, or whose daemon restarts",
        "is not reported",
        "is a warning of `skep status`",
    ),
    _corrected_in_0_4(
        "a node that cannot reach a peer or a manager",
        "passes `skep status`, `skep doctor` and `skep network doctor`",
        "is an error of `skep doctor`, and for a peer of all three",
    ),
    _corrected_in_0_4(
        "a node whose tunnels are blocked",
        "gets new tasks, and updates and drains onto it succeed",
        "gets only the tasks that are bound to it, and updates and drains onto it wait",
    ),
    _corrected_in_0_4(
        "a slow or broken link to the leader, a scarce disk, or a subnet that hides a node's "
        "network",
        "is not reported",
        "is a warning of `skep status`, so `--strict` exits with 1",
    ),
    _corrected_in_0_4(
        "a full disk, a stopped, paused or disconnected task, a hanging pull or gateway, or a "
        "firewall that stays flushed",
        "is at most a warning",
        "is an error of `skep status`",
    ),
    _corrected_in_0_4(
        "a new automatic subnet",
        "may overlap a node's own network",
        "avoids the networks of all nodes",
    ),
    _corrected_in_0_4(
        "the MTU of a container's routes on an overlay network without the MTU option",
        "stays as it was created",
        "follows the narrowest link between nodes",
    ),
    _corrected_in_0_4(
        "a wrong clock, a published port that is dropped or not yet open, or an overdue start",
        "is not reported",
        "is a warning of `skep status`, so `--strict` exits with 1",
    ),
    _corrected_in_0_4(
        "a change of autolock or of a node's role",
        "returns when it is stored",
        "returns when it has taken effect",
    ),
    _corrected_in_0_4(
        "an invalid `--link-local-ip` or `--device`, or an unknown attribute of an LLB source",
        "is ignored",
        "is refused",
        needs_swarm=False,
    ),
    _corrected_in_0_4(
        "the start of an exec whose container has stopped",
        "gets 409",
        "gets 404, as with Docker",
        needs_swarm=False,
    ),
    _corrected_in_0_4(
        "a task's image that is pinned by digest",
        "comes from its registry",
        "comes from other nodes where it can, so TCP port 2378 should be open between all nodes",
    ),
)

DEFAULTS_OF_NEW_STACKS: Final = _corrected_in_0_5(
    "a new stack below the level 0.4.0, without `--defaults`",
    "gets the defaults 0.4.0 once all managers are upgraded",
    "gets the defaults 0.3.0",
)
LINKS_TO_JOINED_NETWORKS: Final = _corrected_in_0_5(
    "`--link` to a container that shares another's network",
    "fails at the start",
    "links to that other container, as with Docker",
    needs_swarm=False,
)
REPEATED_ARGUMENTS: Final = _corrected_in_0_5(
    "a repeated query argument: `node` of a build, `network` of `/traefik`, or `rollback` or "
    "`restoreSecrets` of a service",
    "counts with its last value in some steps",
    "counts with its first value, as every other does",
)
HOST_PORT_DRAINS: Final = _corrected_in_0_5(
    "a stopping task with a host port or `skep.stop-delay`, and without an overlay network",
    "gets its stop signal at once",
    "gets it after its stop delay, and once its pending connections are accepted",
)
SECOND_DATABASE_SERVERS: Final = _corrected_in_0_5(
    "a second server on a database's volume or folder with a home",
    "starts, at most with a warning",
    "is refused or waits; if it already runs, it is an error of `skep status`",
)
RESTARTED_TASK_CONTAINERS: Final = _corrected_in_0_5(
    "the container of a task with a database or other guarded data",
    "runs beside the task's replacement after `docker restart` or `docker start`",
    "keeps its task through `docker restart`, and does not start once the task has ended",
)
DATABASE_MOUNTS: Final = _corrected_in_0_5(
    "a database's volume in a backup or restore",
    "is any volume of a known image",
    "includes Redis and Valkey, but no volume of settings, sockets, logs or dumps",
)
EXCLUSIVE_JOBS: Final = _corrected_in_0_5(
    "a migration, a scheduled job or a run of `skep run JOB` whose node is down",
    "starts again elsewhere, although it may still run",
    "waits for the node's return or removal, and fails its deploy or command if the node does not "
    "answer",
)
PLANNED_RESTARTS: Final = _corrected_in_0_5(
    "a node whose daemon was stopped, while its containers keep running",
    "is `Down` after 15 s",
    "is `Down` after five minutes, or once it stops answering",
)
ANNOUNCED_SHUTDOWNS: Final = _corrected_in_0_5(
    "a node whose daemon stops its containers, as at a shutdown",
    "gets traffic until other nodes miss it, and is at first a warning of `skep status`",
    "gets no traffic, and is an error at once",
)
VOLUMES_OF_ABSENT_DAEMONS: Final = _corrected_in_0_5(
    "a task that writes to a named volume without a home, while its node answers without a daemon",
    "is replaced on another node, with an empty volume",
    "stays until the node reconnects, stops answering or is drained",
)
EQUAL_REVISIONS: Final = _corrected_in_0_5(
    "a stack's rollback, if the previous revision equals the current one",
    "changes nothing, and exits with 0",
    "returns to the last revision that differs, or fails if there is none",
)
UNKNOWN_STATUS: Final = _corrected_in_0_5(
    "`skep status`, while a node has no recent report, a check cannot run, or a new leader has not "
    "judged the requests yet",
    "exits with 0, at most with a warning",
    "waits up to five seconds for the evidence, and then names the gap and exits with 1",
)
SERVICES_WITHOUT_TASKS: Final = _corrected_in_0_5(
    "a service that has lost its last running task, while the replacement starts",
    "is a change in progress for `skep status`, and a warning after 12 seconds",
    "is an error; after 8 seconds if the task was stopped on purpose",
)
BROKEN_DISKS: Final = _corrected_in_0_5(
    "a node whose disk fails or hangs",
    "may stay `Ready` and the leader, and pass `skep status`",
    "is `Disconnected`, hands over leadership, and is an error of `skep status`",
)
FULL_DISK_UPDATES: Final = _corrected_in_0_5(
    "a node that is `Disconnected` for a full disk",
    "has the message of a restart, and holds up updates of its stateful tasks' clients",
    "has a message about its disk, and lets these updates proceed",
)
MISSING_MANAGERS: Final = _corrected_in_0_5(
    "a node with the role of a manager, whose manager has stopped or was removed",
    "may pass `skep status`",
    "is an error of `skep status`",
)
PROBES_NOT_RUN: Final = _corrected_in_0_5(
    "a health check that the node cannot run, as with a full `/run`",
    "counts as failed",
    "leaves the container's health as it was",
    needs_swarm=False,
)
DRAINS_AFTER_MOVES: Final = _corrected_in_0_5(
    "`skep node drain --move-data` or `skep node rm`, if it is interrupted during the moves",
    "never drains the node",
    "drains the node once the moves have completed",
)
ERRORS_OF_PLANNED_STOPS: Final = _corrected_in_0_5(
    "a stop for a move, a backup or a restore",
    "can cause the error `error-rate` at once",
    "causes it only if requests fail for 30 seconds",
)
IMAGE_VOLUME_BACKUPS: Final = _corrected_in_0_5(
    "a volume that an image declares, beside one with a dump or with its own backup labels",
    "has no backup, and keeps `skep node recover` from starting its service",
    "is backed up as files",
)
RESTORE_ROLLBACKS: Final = _corrected_in_0_5(
    "a restore on whose data a working service fails",
    "fails, and leaves the service on that data",
    "fails, and brings the old data back, unless it has `--no-rollback`",
)
RESTORES_BESIDE_OLD_TASKS: Final = _corrected_in_0_5(
    "a restore to another node, if the old node's daemon fails before it has stopped the tasks",
    "starts the services a second time",
    "fails, and leaves them on their old data",
)
UNPROVEN_REPLACEMENTS: Final = _corrected_in_0_5(
    "`skep volume prune`, while a service of the volume has no healthy task",
    "deletes the volume's kept copies",
    "spares them, unless it has `--force`",
)
RECOVERIES_AFTER_RESTORES: Final = _corrected_in_0_5(
    "`skep node recover`, for a volume without a backup since its last restore",
    "takes the newest backup of the replaced data",
    "takes the restored snapshot, or else asks for `--from-backups`",
)
STOPPED_VOLUME_SETS: Final = _corrected_in_0_5(
    "a service with several volumes and `skep.backup.stop`",
    "stops for each volume's backup, and for each volume's restore",
    "stops once for the backup of all, and `skep volume restore --replace` takes all",
)
HOME_ADVICE: Final = _corrected_in_0_5(
    "the advice in messages about a volume's home",
    "names the commands of `skep claim`",
    "mostly names their forms under `skep volume`; both work",
)
TRIAL_RESTORES: Final = BehaviorChange(
    "a volume with scheduled backups",
    "gets trial restores only with the label `skep.backup.trial`",
    "gets one after its first backup and each week; `skep volume ls` has the column `PROVEN`",
    level=CompatibilityLevel.V0_5,
)
DOUBTFUL_SNAPSHOTS: Final = BehaviorChange(
    "a restore with `--replace` or a recovery, from a snapshot that has shrunk or failed a restore",
    "takes it, at most with a warning",
    "needs `--snapshot` or `--from-backups`",
    level=CompatibilityLevel.V0_5,
)
RESTORES_GO_FIRST: Final = BehaviorChange(
    "a restore or a recovery of a volume whose backup is running",
    "is refused",
    "cancels the backup, unless that has stopped the tasks or belongs to a deploy",
    level=CompatibilityLevel.V0_5,
)
DISCARDED_VOLUMES: Final = _corrected_in_0_5(
    "the backups of a lost volume, after the release of its home",
    "count for the new, empty volume",
    "do not count for it, and a recovery takes them only with `--from-backups`",
)
SHRUNKEN_BACKUPS: Final = _corrected_in_0_5(
    "a backup with less than a quarter of the size of the one before",
    "counts like any other",
    "gets a warning, and displaces no earlier snapshot",
)
PARTIAL_LISTINGS: Final = _corrected_in_0_5(
    "a repository with an unreadable snapshot",
    "is listed, pruned and restored from as if that snapshot did not exist",
    "fails listings, prunes, and restores that name no snapshot",
)
LISTINGS_OF_OLD_NODES: Final = _corrected_in_0_5(
    "a repository that only nodes of 0.4.0 can open",
    "is pruned, and restored from",
    "is not pruned, and needs `--snapshot` for any but the last good backup",
)
REFUSED_DELETIONS: Final = _corrected_in_0_5(
    "a prune whose storage refuses to delete files", "may succeed", "fails"
)
DISK_RESERVE: Final = _corrected_in_0_5(
    "a move, a restore or a backup of the cluster on a nearly full disk",
    "can fill the disk",
    "fails at a reserve of 1 %, between 64 and 512 MiB",
)
CONTAINERS_BEFORE_STOPS: Final = _corrected_in_0_5(
    "a container outside the swarm with the volume of a move, a restore or a stop backup",
    "fails the operation after the service has stopped",
    "fails it before the stop; a backup ignores a reader",
)
WRONG_LEADER_CLOCKS: Final = _corrected_in_0_5(
    "a leader whose clock has jumped by over five minutes, or is that far from most nodes'",
    "uses its time at once, with a warning in `skep status`",
    "admits no node and signs no identity token until the time is settled; `skep status` has an "
    "error",
)
CONFIRMED_HANDOVERS: Final = BehaviorChange(
    "`skep access apply` at a terminal, if a scope gets volumes or snapshots",
    "applies the policy",
    "asks first, unless it has `--yes`",
    level=CompatibilityLevel.V0_5,
)
SCOPE_IDENTITIES: Final = _corrected_in_0_5(
    "a scope that gets another scope's stack, or the name of a removed scope",
    "can read the earlier snapshots, audit records and events",
    "reads only its own; `skep volume hand-over` gives it snapshots",
)
NAMESAKE_BACKUPS: Final = _corrected_in_0_5(
    "a volume with the name of another scope's older volume",
    "gets no scheduled backup, and none before a deploy",
    "is backed up as its labels say",
)
LOADS_ELSEWHERE: Final = _corrected_in_0_5(
    "a load command that leaves its volume unchanged, or writes to a volume below it",
    "may count as a successful restore",
    "fails the restore",
)
LOAD_ARGUMENTS: Final = _corrected_in_0_5(
    "a load command",
    "gets no arguments, and one volume",
    "gets the service's arguments, and all restored volumes with the same dump and load",
)
BACKUP_TURNS: Final = _corrected_in_0_5(
    "a dump that hangs",
    "can hold up other scopes' backups and restores, and passes `skep status`",
    "lets them pass, and is a warning after ten minutes",
)


def _list_rows() -> Iterator[BehaviorChange]:
    for value in [*globals().values()]:
        rows = value if isinstance(value, tuple) else (value,)
        yield from (row for row in rows if isinstance(row, BehaviorChange))


CHANGES: Final = tuple(dict.fromkeys(_list_rows()))
"""Every row above: all differences between releases that can affect scripts."""
