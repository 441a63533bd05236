"""Each row of 0.5.0 names the services that it can affect, and no others."""

import msgspec
import pytest

from skep.api.behavior_changes import v0_5
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import StoredObjects
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec

DATA = {"Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}]}
CHECK = {"Healthcheck": {"Test": ["CMD", "true"]}}
JOB = {"ReplicatedJob": {}}
NIGHTLY = {"skep.schedule": "0 2 * * *"}
BUILT = {"skep.built-from": "aa:11"}


def service(
    name="web", labels=None, container=None, *, stack="shop", mode=None, port="", networks=True
):
    spec = {
        "Name": name,
        "Labels": ({NAMESPACE_LABEL: stack} if stack else {}) | (labels or {}),
        "Mode": mode or {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "app"} | (container or {}),
            "Networks": [{"Target": "back"}] if networks else [],
        },
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishMode": port}] if port else []},
    }
    return msgspec.convert(spec, ServiceSpec)


def list_affected(change, *services, secrets=()):
    return [*change.affects(StoredObjects(services=services, secrets=secrets))]


CASES = {
    "STAND_INS": (service(port="ingress"), service(container=DATA, port="ingress")),
    "CLIENTS_LEAVE_FIRST": (service(container=DATA), service(container=DATA, networks=False)),
    "HOST_PORT_DRAINS": (service(port="host", networks=False), service(port="host")),
    "EXCLUSIVE_JOBS": (
        service(labels=NIGHTLY, mode=JOB),
        service(labels=NIGHTLY | {"skep.schedule.overlap": "replace"}, mode=JOB),
    ),
    "NEW_SCHEDULES": (service(labels=NIGHTLY, mode=JOB), service(mode=JOB)),
    "COMPOSE_VALUES": (service(container={"Hosts": ["10.0.0.1 db"]}), service()),
    "UNDECIDED_CHECKS": (service(labels={"skep.rollout.strategy": "canary"}), service()),
    "PREFIX_REDIRECTS": (
        service(labels={"skep.http.strip-prefix": "true"}),
        service(labels={"skep.http.strip-prefix": "false"}),
    ),
    "FIRST_PROBES": (service(container=DATA | CHECK), service(container=CHECK)),
    "NEW_DATABASES": (
        service(container={"Image": "postgres:17"}),
        service(container={"Image": "postgres:17"}, stack=""),
    ),
    "STALE_VARIABLES": (service(labels={"skep.secrets.env-file": "env"}), service()),
    "GUESSES_ABOUT_BUILDS": (service(labels=BUILT, container=DATA), service(labels=BUILT)),
    "UNREACHABLE_TASKS": (service(port="ingress"), service(port="ingress", stack="")),
}


@pytest.mark.parametrize("name", CASES)
def test_row_names_only_the_affected_service(name):
    change, (affected, unaffected) = getattr(v0_5, name), CASES[name]

    assert list_affected(change, affected) == ["web"]
    assert list_affected(change, unaffected) == []


def test_builds_can_depend_only_on_other_builds_of_their_stack():
    web, other = service(labels=BUILT), {"skep.built-from": "bb:22"}

    assert list_affected(v0_5.DEPENDENT_BUILDS, web, service("base", other)) == ["web", "base"]
    assert list_affected(v0_5.DEPENDENT_BUILDS, web, service("worker", BUILT)) == []
    assert list_affected(v0_5.DEPENDENT_BUILDS, web, service("wiki", other, stack="wiki")) == []


def test_secret_files_concern_only_the_builds_of_a_stack_with_secrets():
    secret = SecretSpec(Name="shop_key", Labels={NAMESPACE_LABEL: "shop"})
    services = service(labels=BUILT), service("db"), service("wiki", BUILT, stack="wiki")

    assert list_affected(v0_5.OVERRIDDEN_SECRET_FILES, *services, secrets=[secret]) == ["web"]


def test_only_two_rows_name_a_stateless_web_service():
    rows = [row for row in vars(v0_5).values() if isinstance(row, BehaviorChange)]

    named = [row for row in rows if list_affected(row, service(port="ingress"))]

    assert named == [v0_5.STAND_INS, v0_5.UNREACHABLE_TASKS]
