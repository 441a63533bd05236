"""Each row of 0.3.0 and 0.4.0 names the objects that it can affect, and no others."""

from itertools import product

import msgspec
import pytest

from manager.orchestrator.core.overlap import explain_stop_first
from skep.api.behavior_changes import v0_3, v0_4
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import StoredObjects, no_object
from skep.api.labels.check import MistypedLabel, check_names
from skep.api.labels.row import LabelScope
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import RaftConfig, SwarmSpec

ROWS = {
    name: row
    for name, row in (vars(v0_3) | vars(v0_4)).items()
    if isinstance(row, BehaviorChange) and row.affects is not no_object
}
SHOP = {NAMESPACE_LABEL: "shop"}
CANARY = {"skep.rollout.strategy": "canary"}
HTTP = {"skep.http.port": "80"}
STATEFUL = {"skep.stateful": "true"}
NIGHTLY = {"skep.schedule": "0 2 * * *"}
JOB = {"ReplicatedJob": {}}
DATA = {"Type": "volume", "Source": "data", "Target": "/data"}
BACK = {"Networks": [{"Target": "back"}]}
PORT = {"Ports": [{"TargetPort": 80}]}
ON_W1 = {"Placement": {"Constraints": ["node.hostname==w1"]}}


def service(labels=None, *, name="web", mounts=(), container=None, template=None, **fields):
    container = {"Image": "app@sha256:1", "Mounts": [*mounts]} | (container or {})
    spec = {
        "Name": name,
        "Labels": labels or {},
        "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {"ContainerSpec": container} | (template or {}),
    }
    return msgspec.convert(spec | fields, ServiceSpec)


def bind(source):
    return {"Type": "bind", "Source": source, "Target": "/host"}


def with_secret(labels=None, mode=0o444):
    file = {"Name": "key", "UID": "0", "GID": "0", "Mode": mode}
    return service(labels, container={"Secrets": [{"SecretName": "key", "File": file}]})


def secret(name, labels, driver="vault"):
    spec = {"Name": name, "Labels": labels, "Driver": driver and {"Name": driver}}
    return msgspec.convert(spec, SecretSpec)


def list_affected(row, *services, **stored):
    return sorted({*row.affects(StoredObjects(services=services, **stored))})


ROLLOUT_CASE = service(CANARY), service({"skep.rollout.strategy": "rolling"})
SCHEDULE_CASE = service(NIGHTLY, Mode=JOB), service(Mode=JOB)
UNPINNED_CASE = service(container={"Image": "app:1"}), service()
VOLUME_CASE = service(mounts=[DATA]), service(mounts=[DATA | {"ReadOnly": True}])
CASES = {
    "ROLLOUT_STATES": ROLLOUT_CASE,
    "ROLLOUT_STATUS": ROLLOUT_CASE,
    "ROLLOUT_ENDPOINTS": ROLLOUT_CASE,
    "ROLLOUT_CONNECTIONS": ROLLOUT_CASE,
    "MISTYPED_LABELS": (service({"skep.shedule": "@daily"}), service({"skep.my-team": "a"})),
    "FILE_MODE_ZERO": (with_secret(mode=0), with_secret()),
    "DRAIN_ORDER": (service(HTTP), service(HTTP | STATEFUL)),
    "TRAEFIK_DELAY": (
        service({"traefik.enable": "true"}),
        service({"traefik.enable": "true", "skep.stop-delay": "5s"}),
    ),
    "DRAIN_BUDGET": (service(Mode={"Replicated": {"Replicas": 2}}), service()),
    "NEW_LABELS": (service(STATEFUL), service(NIGHTLY, container={"Labels": STATEFUL})),
    "MOVED_TAGS": UNPINNED_CASE,
    "SECURITY_PROFILES": (service(container={"CapabilityAdd": ["CAP_SYS_ADMIN"]}), service()),
    "DATA_ROOT_BINDS": (service(mounts=[bind("/var")]), service(mounts=[bind("/var/lib/skeptic")])),
    "DOCKER_SOCKET": (service(mounts=[bind("/var/run/docker.sock")]), service(mounts=[DATA])),
    "HTTP_RETRIES": (service(HTTP), service(HTTP | {"skep.http.retry": "off"})),
    "PINNED_LOCAL_IMAGES": UNPINNED_CASE,
    "EARLY_PROBES": (
        service(container={"Healthcheck": {"StartPeriod": 10**10}}),
        service(container={"Healthcheck": {"StartPeriod": 10**10}}, mounts=[DATA]),
    ),
    "WHOLE_RELEASES": (service(CANARY | SHOP), service(CANARY)),
    "ROTATION_GATES": (with_secret(CANARY), with_secret()),
    "OVERDUE_JOBS": SCHEDULE_CASE,
    "FORCED_RUNS": SCHEDULE_CASE,
    "DATA_LEFT_BEHIND": VOLUME_CASE,
    "VOLUME_PREFERENCE": VOLUME_CASE,
    "STATUS_COMPARISONS": (
        service(CANARY | HTTP),
        service(CANARY | HTTP | {"skep.rollout.compare": "errors"}),
    ),
    "STREAMS_IN_ROLLBACKS": (service(HTTP), service(HTTP | {"skep.http.drain": "1m"})),
    "UNSCHEDULABLE_UPDATES": (
        service(template=ON_W1),
        service(template=ON_W1, UpdateConfig={"Order": "start-first"}),
    ),
    "MISSING_INTERMEDIATES": (
        service({"skep.http.certificate": "tls"}),
        service({"skep.http.certificate": "acme"}),
    ),
    "TASKS_WITH_DOWN_DATA": (service(STATEFUL), service({"skep.stateful": "false"})),
    "LATE_EXITS": (service({"skep.may-exit": "auto"}), service()),
    "DEPENDENCIES_AT_RESTARTS": (service({"skep.depends_on": "db"}), service()),
    "JOBS_IN_ROLLBACKS": (service(SHOP, Mode=JOB), service(SHOP | NIGHTLY, Mode=JOB)),
    "FORWARDED_HEADERS": (service(HTTP), service(EndpointSpec=PORT)),
    "PATH_SPELLINGS": (
        service(HTTP | {"skep.http.host": "example.com/api"}),
        service(HTTP | {"skep.http.host": "example.com"}),
    ),
}
TESTED_APART = {
    *("ABSENT_DAEMON_UPDATES", "JOB_PHASES", "SHARED_STATEFUL_VOLUMES", "RAFT_TICKS"),
    *("VAULT_VALUES", "OPTIONAL_VAULT_FIELDS", "VAULT_EXPIRY", "UNSTABLE_SECRETS"),
}


def test_each_predicate_has_a_case():
    assert ROWS.keys() == CASES.keys() | TESTED_APART


@pytest.mark.parametrize("name", CASES)
def test_row_names_only_the_affected_service(name):
    affected, unaffected = CASES[name]

    assert list_affected(ROWS[name], affected) == ["web"]
    assert list_affected(ROWS[name], unaffected) == []


def test_plain_web_service_is_affected_only_by_the_order_of_drains():
    web = service(SHOP, template=BACK, EndpointSpec=PORT)

    assert [name for name, row in ROWS.items() if list_affected(row, web)] == ["DRAIN_ORDER"]


def test_drain_order_agrees_with_the_orchestrator():
    anonymous = {"Type": "volume", "Target": "/data"}
    mounts = [
        *(DATA, DATA | {"ReadOnly": True}, DATA | {"Type": "cluster"}, anonymous),
        anonymous | {"VolumeOptions": {"DriverConfig": {"Name": "nfs"}}},
        *(bind("/srv"), bind("/run/app.sock")),
    ]
    labels = [{}, HTTP, SHOP | HTTP, SHOP, STATEFUL, {"skep.drain.order": "start-first"}]
    updates = [None, {}, {"Order": "start-first"}, {"Order": "stop-first"}]
    for label_set, mount, update, template, endpoint in product(
        labels, [[], *([mount] for mount in mounts)], updates, [{}, BACK], [{}, PORT]
    ):
        spec = service(
            label_set, mounts=mount, template=template, UpdateConfig=update, EndpointSpec=endpoint
        )
        old, new = (
            bool(explain_stop_first(spec, spec.TaskTemplate, requires_opt_in=is_old))
            for is_old in (True, False)
        )

        assert bool(list_affected(v0_3.DRAIN_ORDER, spec)) == (old != new), spec


@pytest.mark.parametrize("key", ["skep_schedule", "SKEP.schedule", "skep.rollout.stps"])
def test_label_that_is_refused_is_named(key):
    with pytest.raises(MistypedLabel):
        check_names({key: "1"}, LabelScope.SERVICE)

    assert list_affected(v0_3.MISTYPED_LABELS, service({key: "1"})) == ["web"]


def test_container_label_is_mistyped_unless_the_service_has_it_too():
    misplaced = service(name="misplaced", container={"Labels": NIGHTLY})
    repeated = service(NIGHTLY, container={"Labels": NIGHTLY})

    assert list_affected(v0_3.MISTYPED_LABELS, misplaced, repeated) == ["misplaced"]


def test_labels_of_secrets_and_the_swarm_count_too():
    stored = {
        "secrets": [secret("key", {"skep.keep-versions": "3"}), secret("plain", {}, None)],
        "swarm": SwarmSpec(Labels={"skep.vault.address": "https://vault.example.com"}),
    }

    assert list_affected(v0_3.NEW_LABELS, **stored) == ["key", "the cluster"]


def test_update_waits_only_beside_another_service_with_data():
    services = [
        service(name="db", mounts=[DATA], template=BACK),
        service(name="web", template=BACK),
        service(name="blog", template={"Networks": [{"Target": "other"}]}),
    ]

    assert list_affected(v0_4.ABSENT_DAEMON_UPDATES, *services) == ["web"]


def test_only_a_job_that_its_stack_awaits_gets_a_phase():
    services = [
        service(SHOP | {"skep.depends_on": "migrate:complete"}, name="shop_web"),
        service(SHOP, name="shop_migrate", Mode=JOB),
        service(SHOP, name="shop_seed", Mode=JOB),
        service({NAMESPACE_LABEL: "blog"}, name="blog_migrate", Mode=JOB),
    ]

    assert list_affected(v0_4.JOB_PHASES, *services) == ["shop_migrate"]


def test_only_stateful_services_with_one_volume_are_kept_together():
    own = DATA | {"Source": "{{.Service.Name}}-data"}
    services = [
        *(service(STATEFUL, name=name, mounts=[DATA]) for name in "ab"),
        *(service(STATEFUL, name=name, mounts=[own]) for name in "cd"),
        service(mounts=[DATA]),
    ]

    assert list_affected(v0_4.SHARED_STATEFUL_VOLUMES, *services) == ["a", "b"]


@pytest.mark.parametrize(
    ("ticks", "names"),
    [((0, 0), []), ((10, 1), []), ((30, 1), ["the cluster"]), ((10, 2), ["the cluster"])],
)
def test_cluster_is_named_for_ticks_above_the_defaults(ticks, names):
    swarm = SwarmSpec(Raft=RaftConfig(ElectionTick=ticks[0], HeartbeatTick=ticks[1]))

    assert list_affected(v0_4.RAFT_TICKS, swarm=swarm) == names


@pytest.mark.parametrize(
    ("name", "names"),
    [
        ("VAULT_VALUES", ["url"]),
        ("OPTIONAL_VAULT_FIELDS", ["url"]),
        ("VAULT_EXPIRY", ["token", "url"]),
        ("UNSTABLE_SECRETS", ["token", "url"]),
    ],
)
def test_secrets_from_vault_are_named(name, names):
    secrets = [
        secret("url", {"skep.vault.template": "{{.db.host}}"}),
        secret("token", {}),
        secret("plain", {}, None),
    ]

    assert list_affected(ROWS[name], secrets=secrets) == names
