"""A real client's requests survive decoding and encoding: tests/data/cluster_requests.jsonl.

Its lines are the bodies that docker 28.2 sent for `docker swarm`, `node`, `secret`, `config` and
`service create` with every flag that shows in them. Labels are the one exception: null or absent
labels become {}, as in a daemon's responses.
"""

from __future__ import annotations

import importlib
import json
from pathlib import Path
from typing import Any

import msgspec
import pytest

from skep.api.errors import InvalidArgument
from skep.api.http.bodies import build_json_decoder
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.resources import GenericResource, NamedGenericResource
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ReplicatedService, Service, ServiceSpec
from skep.api.types.tasks import Task, TaskSpec, TaskState

REQUESTS = Path(__file__).parents[3] / "data" / "cluster_requests.jsonl"
LINES = [json.loads(line) for line in REQUESTS.read_text().splitlines()]


def round_trip(raw: bytes, kind: type[Any]) -> Any:
    return json.loads(msgspec.json.encode(build_json_decoder(kind)(raw)))


def with_labels(value: Any) -> Any:
    """Return JSON with null labels as {}."""
    if isinstance(value, dict):
        return {
            key: {} if (key, item) == ("Labels", None) else with_labels(item)
            for key, item in value.items()
        }
    return value


@pytest.mark.parametrize("line", LINES, ids=lambda line: line["type"])
def test_client_request_round_trips(line: dict[str, Any]) -> None:
    module, _, name = line["type"].partition(":")
    kind = getattr(importlib.import_module(f"skep.api.types.{module}"), name)

    assert with_labels(line["body"]) == round_trip(json.dumps(line["body"]).encode(), kind)


def test_task_round_trips() -> None:
    """Source: the form that `docker inspect` shows of a task, all its parts filled in."""
    meta = {
        "Version": {"Index": 18},
        "CreatedAt": "2016-06-07T20:31:11.912919752Z",
        "UpdatedAt": "2016-06-07T21:07:29.955277358Z",
    }
    pools = [{"Subnet": "10.255.0.0/16", "Gateway": "10.255.0.1"}]
    network = {
        "ID": "4qvuz4ko70xaltuqbt8956gd1",
        **meta,
        "Spec": {
            "Name": "ingress",
            "Labels": {"com.docker.swarm.internal": "true"},
            "DriverConfiguration": {},
            "Ingress": True,
            "IPAMOptions": {"Driver": {}, "Configs": pools},
            "Scope": "swarm",
        },
        "DriverState": {
            "Name": "overlay",
            "Options": {"com.docker.network.driver.overlay.vxlanid_list": "256"},
        },
        "IPAMOptions": {"Driver": {"Name": "default"}, "Configs": pools},
    }
    task = {
        "ID": "0kzzo1i0y4jz6027t0k7aezc7",
        **meta,
        "Labels": {},
        "Spec": {
            "ContainerSpec": {"Image": "redis", "Isolation": "default"},
            "Resources": {"Limits": {}, "Reservations": {}},
            "Placement": {"Platforms": [{"Architecture": "amd64", "OS": "linux"}]},
            "ForceUpdate": 0,
        },
        "ServiceID": "9mnpnzenvg8p8tdbtq4wvbkcz",
        "Slot": 1,
        "NodeID": "60gvrl6tm78dmak4yl7srz94v",
        "Status": {
            "Timestamp": "2016-06-07T21:07:31.290032978Z",
            "State": "running",
            "Message": "started",
            "ContainerStatus": {"ContainerID": "e5d62702a1b4", "PID": 677, "ExitCode": 0},
            "PortStatus": {},
        },
        "DesiredState": "running",
        "NetworksAttachments": [{"Network": network, "Addresses": ["10.255.0.10/16"]}],
        "GenericResources": [
            {"DiscreteResourceSpec": {"Kind": "SSD", "Value": 3}},
            {"NamedResourceSpec": {"Kind": "GPU", "Value": "UUID1"}},
        ],
        "JobIteration": {"Index": 4},
        "Volumes": None,
    }

    assert task == round_trip(json.dumps(task).encode(), Task)


def test_omitted_field_equals_zero_value() -> None:
    """An update with an equivalent spec must not replace any task."""
    short = build_json_decoder(TaskSpec)(b'{"ContainerSpec": {"Image": "a"}}')
    long = build_json_decoder(TaskSpec)(
        b'{"ContainerSpec": {"Image": "a", "Env": null, "Labels": {}, "TTY": false, "Init": null},'
        b' "Placement": null, "Networks": [], "ForceUpdate": 0, "Runtime": ""}'
    )

    assert short == long


def test_zero_replicas_differs_from_unset() -> None:
    unset, zero = (
        build_json_decoder(ReplicatedService)(raw) for raw in (b"{}", b'{"Replicas": 0}')
    )

    assert (unset, msgspec.json.encode(zero)) == (ReplicatedService(), b'{"Replicas":0}')


def test_data_of_secrets_is_base64_on_the_wire() -> None:
    spec = build_json_decoder(SecretSpec)(b'{"Name": "pw", "Data": "aHVudGVyMgo="}')

    assert (spec.Data, spec.Labels) == (b"hunter2\n", {})


@pytest.mark.parametrize(
    "body",
    [
        b'{"Mode": {"Replicated": {"Replicas": -1}}}',
        b'{"UpdateConfig": {"Parallelism": -1}}',
        b'{"TaskTemplate": {"Placement": {"MaxReplicas": 1.5}}}',
        b'{"TaskTemplate": {"ContainerSpec": {"Env": "A=1"}}}',
    ],
)
def test_values_invalid_for_go_types_are_rejected(body: bytes) -> None:
    with pytest.raises(InvalidArgument, match="invalid JSON"):
        build_json_decoder(ServiceSpec)(body)


def test_empty_objects_keep_fields_without_omitempty() -> None:
    keys = {
        kind: set(json.loads(msgspec.json.encode(kind()))) for kind in (Service, ClusterNetwork)
    }

    meta = {"ID", "Version", "CreatedAt", "UpdatedAt", "Spec"}
    assert keys == {Service: meta | {"Endpoint"}, ClusterNetwork: meta | {"DriverState"}}


def test_generic_resource_omits_unset_variant() -> None:
    resource = GenericResource(NamedResourceSpec=NamedGenericResource("GPU", "UUID1"))

    assert msgspec.json.encode(resource) == b'{"NamedResourceSpec":{"Kind":"GPU","Value":"UUID1"}}'


def test_task_states_are_ordered_by_lifecycle() -> None:
    assert sorted(TaskState, key=lambda state: state.rank) == sorted(TaskState)
    assert TaskState.NEW < TaskState.RUNNING < TaskState.COMPLETE < TaskState.ORPHANED
    assert TaskState.READY >= TaskState.READY
