"""The services whose tasks may run twice during a short partition."""

import msgspec
import pytest

from manager.orchestrator.core.stand_ins import allows_stand_ins
from skep.api.types.services import ServiceSpec

ONE = {"Mode": {"Replicated": {"Replicas": 1}}}
PORT = {"EndpointSpec": {"Ports": [{"TargetPort": 80}]}}
START_FIRST = {"UpdateConfig": {"Order": "start-first"}}
STOP_FIRST = {"UpdateConfig": {"Order": "stop-first"}}


def container(restart="any", **fields):
    spec = {"Image": "web", **fields}
    return {"TaskTemplate": {"ContainerSpec": spec, "RestartPolicy": {"Condition": restart}}}


def mount(kind, **fields):
    return container(Mounts=[{"Type": kind, "Source": "/a", "Target": "/a", **fields}])


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, True),
        (STOP_FIRST, True),
        ({"Labels": {"skep.drain.order": "stop-first"}} | START_FIRST, False),
        (ONE, False),
        (ONE | PORT, True),
        (ONE | PORT | STOP_FIRST, False),
        (ONE | START_FIRST, True),
        (ONE | {"Labels": {"skep.drain.order": "start-first"}}, True),
        ({"Mode": {"Global": {}}} | PORT, False),
        ({"Mode": {"ReplicatedJob": {}}} | PORT, False),
        (container(restart="none"), False),
        (container(Env=["SHARD={{.Task.Slot}}"]), False),
        (container(Image="redis:7") | ONE | PORT, False),
        (mount("volume") | START_FIRST, False),
        (mount("volume", ReadOnly=True), False),
        (mount("bind"), False),
        (mount("bind", ReadOnly=True), True),
        (mount("tmpfs"), True),
    ],
)
def test_only_stateless_services_that_may_run_twice_get_stand_ins(fields, expected):
    spec = {"Mode": {"Replicated": {"Replicas": 2}}} | container() | fields

    assert allows_stand_ins(msgspec.convert(spec, ServiceSpec)) == expected
