"""The changes of behaviour in 0.3.0."""

from __future__ import annotations

from functools import partial
from typing import Final

from skep.api.behavior_changes import predicates
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import no_object, services
from skep.api.compatibility import CompatibilityLevel

_gated: Final = partial(BehaviorChange, level=CompatibilityLevel.V0_3)
_ungated: Final = partial(_gated, is_gated=False)

ROLLOUT_STATES: Final = _gated(
    "a rollout's `UpdateStatus`",
    "is `paused` at a gate, where `docker service update` exits with 1, and `rollback_completed` "
    "after an abort",
    "is `updating` at a gate, where `docker service update` waits, and `rollback_paused` after an "
    "abort",
    affects=services(predicates.has_rollouts),
)
ROLLOUT_STATUS: Final = _gated(
    "`skep rollout status`",
    "prints one line, and with `--watch` waits at every pause, and exits with 0 or 1",
    "also prints tables, and with `--watch` exits with 3 at a failure's pause and 5 after an error",
    affects=services(predicates.has_rollouts),
)
HISTORIES: Final = _gated(
    "`skep service history` and `skep rollout history`",
    "print four columns",
    "add the column CHANGES, and the latter also lists past rollouts",
    affects=no_object,
)
ROTATION_WAITS: Final = _gated(
    "`skep secret rotate` and `skep config rotate`",
    "print one line and return; they wait only with `--wait` or `--timeout`",
    "wait for the services, and fail if one does not take the version",
    affects=no_object,
)
DOCKER_CONTEXT: Final = _gated(
    "a `skep` command of 0.2.0 on a node, without `-H`, `--context` or `DOCKER_HOST`",
    "uses the node's daemon",
    "uses Docker's current context",
    needs_swarm=False,
    affects=no_object,
)
DOCTOR_EXPIRY: Final = _gated(
    "`skep doctor`",
    "only warns of a secret or certificate that is about to expire",
    "fails for such a secret or certificate",
    affects=no_object,
)
MISTYPED_LABELS: Final = _gated(
    "a mistyped or misplaced `skep.` label",
    "gets a warning",
    "is refused",
    needs_swarm=False,
    affects=predicates.iter_mistyped_labels,
)
FILE_MODE_ZERO: Final = _gated(
    "a secret or config with mode 0",
    "gets mode 0444",
    "gets mode 0, as with Docker",
    affects=services(predicates.has_mode_zero_file),
)
PRUNE_EXCLUSIONS: Final = _gated(
    "a prune with several `label!=` filters",
    "keeps objects that have any of these labels",
    "keeps only objects that have all of them, as with Docker",
    needs_swarm=False,
    affects=no_object,
)
DRAIN_ORDER: Final = _gated(
    "a drain without `skep.drain.order`",
    "stops each task before its replacement starts",
    "starts the replacement first if the two tasks may overlap",
    affects=services(predicates.may_start_first_in_drains),
)
TRAEFIK_DELAY: Final = _gated(
    "a task with Traefik's labels and no `skep.stop-delay`",
    "stops at once",
    "stops 18 seconds after it leaves Traefik's list",
    affects=services(predicates.has_traefik_delay),
)
DRAIN_BUDGET: Final = _ungated(
    "a drain",
    "moves all tasks at once",
    "moves a quarter of a service's tasks at a time, or `skep.max-unavailable`",
    affects=services(predicates.has_several_replicas),
)
ROLLOUT_ENDPOINTS: Final = _ungated(
    "a rollout that changes or removes a published port, network or alias",
    "cuts the old tasks off",
    "is refused",
    affects=services(predicates.has_rollouts),
)
ROLLOUT_CONNECTIONS: Final = _ungated(
    "a rollout",
    "keeps connections to a side without a share, and the checks that it began with",
    "resets those connections, and follows changed labels of checks",
    affects=services(predicates.has_rollouts),
)
REMOVAL_IN_USE: Final = _ungated(
    "a secret, config or network that only old tasks or a rollout need",
    "can be removed",
    "cannot be removed",
    affects=no_object,
)
NEW_LABELS: Final = _ungated(
    "a label of a feature of 0.3.0, such as `skep.stateful`",
    "has no effect",
    "takes effect, and a new invalid value is refused",
    affects=predicates.iter_labels_added_after_v0_2,
)
MOVED_TAGS: Final = _ungated(
    "a task whose image has no digest",
    "uses the node's image",
    "pulls it if its tag has moved",
    affects=services(predicates.has_unpinned_image),
)
INGRESS_ADDRESSES: Final = _ungated(
    "a service or task on `ingress`",
    "shows an IPv4 and an IPv6 address",
    "shows only the first",
    affects=no_object,
)
SERVICE_LOGS: Final = _ungated(
    "`docker service logs`",
    "orders lines within each task",
    "orders all lines by time",
    affects=no_object,
)
TASK_INSPECTION: Final = _ungated(
    "`docker inspect TASK_ID`",
    "shows the task's fields",
    "also shows the container's fields",
    affects=no_object,
)
FAILURE_DETECTION: Final = _ungated(
    "a lost node or manager",
    "is noticed after a fixed time",
    "is noticed some seconds later, and more than ten nodes are marked down gradually",
    affects=no_object,
)
OLD_NODES: Final = _ungated(
    "a half-upgraded cluster",
    "accepts features that its older nodes ignore",
    "refuses them with 409, and `docker node ls` marks the older nodes",
    affects=no_object,
)
MANAGER_TLS: Final = _ungated(
    "port 2377",
    "accepts TLS 1.2",
    "requires TLS 1.3, and a root CA with an RSA key below 2,048 bits gets a warning",
    affects=no_object,
)
STANDALONE_MANAGERS: Final = _ungated(
    "a standalone manager",
    "records `Skep-Author`, and with a TLS port ends at SIGHUP",
    "records its socket's peer, and reloads the TLS files",
    affects=no_object,
)
SERVER_VERSION: Final = _ungated(
    "the server's version in `docker version` and `docker info`",
    "is Skep's",
    "is Docker's; Skep's is in the component `Skep`",
    needs_swarm=False,
    affects=no_object,
)
OLD_API_VERSIONS: Final = _ungated(
    "a request of an older API version",
    "gets the newest fields and defaults",
    "gets those of its version: 1.44 has no `FirewallBackend`, and no count of an image's "
    "`Containers`",
    needs_swarm=False,
    affects=no_object,
)
COMMAND_OUTPUT: Final = _ungated(
    "`skep`",
    "exits with 2 without a command, and prints errors with `rpc error: code = …`",
    "prints its help and exits with 0, and omits that prefix",
    needs_swarm=False,
    affects=no_object,
)
SECURITY_PROFILES: Final = _ungated(
    "a container",
    "has no AppArmor profile or SELinux labels, and a cgroup in `/skep`",
    "gets the host's default profile, and a systemd scope on cgroup v2",
    needs_swarm=False,
    affects=services(predicates.may_exceed_default_profile),
)
DATA_ROOT_BINDS: Final = _ungated(
    "a bind of the data root, its parents or its children",
    "is `rprivate`",
    "is `rslave`",
    needs_swarm=False,
    affects=services(predicates.binds_data_root),
)
DOCKER_SOCKET: Final = _ungated(
    "a task that mounts `/var/run/docker.sock`",
    "gets that file",
    "gets Skep's socket",
    affects=services(predicates.mounts_docker_socket),
)
PULLED_PLATFORMS: Final = _ungated(
    "`docker pull --platform`",
    "replaces the name's image",
    "adds a platform to the name",
    needs_swarm=False,
    affects=no_object,
)
LAYER_DIGESTS: Final = _ungated(
    "a layer that is compressed again",
    "has zlib's digest",
    "has another; image IDs stay",
    needs_swarm=False,
    affects=no_object,
)
TAR_CONTEXTS: Final = _ungated(
    "a build's tar context",
    "is used as it is",
    "follows Docker's rules for `.dockerignore`, owners and attributes",
    needs_swarm=False,
    affects=no_object,
)
INPUT_LIMITS: Final = _ungated(
    "a very large JSON body, template, check, Dockerfile, ignore file or set of labels",
    "can stall the daemon",
    "is refused",
    needs_swarm=False,
    affects=no_object,
)
LARGE_UPLOADS: Final = _ungated(
    "the connection of a large `docker cp`",
    "stays open",
    "may be closed afterwards",
    needs_swarm=False,
    affects=no_object,
)
DAEMON_SETTINGS: Final = _ungated(
    "the daemon",
    "does not start with an unknown `log-driver`, or `tlsverify` without `tlscacert`",
    "starts; containers with that driver fail, and the port admits only users who log in",
    needs_swarm=False,
    affects=no_object,
)
HOST_SETTINGS: Final = _ungated(
    "the host",
    "keeps its packages and limits",
    "gets HAProxy, and higher limits for neighbour tables and a manager's open files",
    needs_swarm=False,
    affects=no_object,
)
