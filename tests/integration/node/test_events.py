"""Events of every object type, with the same attributes as Docker's."""

from __future__ import annotations

import json

import pytest

from tests.integration.node.images import ImageSpec, busybox_layer, docker_archive
from tests.integration.node.node import Node

EXPECTED = {
    ("image", "load"): {"name"},
    ("image", "tag"): {"name"},
    ("image", "untag"): {"name"},
    ("image", "save"): {"name"},
    ("image", "delete"): {"name"},
    ("image", "prune"): {"reclaimed"},
    ("container", "create"): {"image", "name", "team"},
    ("container", "attach"): {"image", "name", "team"},
    ("container", "start"): {"image", "name", "team"},
    ("container", "exec_create: true"): {"image", "name", "team", "execID"},
    ("container", "exec_start: true"): {"image", "name", "team", "execID"},
    ("container", "exec_die"): {"image", "name", "team", "execID", "exitCode"},
    ("container", "pause"): {"image", "name", "team"},
    ("container", "unpause"): {"image", "name", "team"},
    ("container", "top"): {"image", "name", "team"},
    ("container", "rename"): {"image", "name", "team", "oldName"},
    ("container", "restart"): {"image", "name", "team"},
    ("container", "kill"): {"image", "name", "team", "signal"},
    ("container", "die"): {"image", "name", "team", "exitCode", "execDuration"},
    ("container", "stop"): {"image", "name", "team"},
    ("container", "destroy"): {"image", "name", "team"},
    ("container", "prune"): {"reclaimed"},
    ("network", "create"): {"name", "type"},
    ("network", "connect"): {"container", "name", "type"},
    ("network", "disconnect"): {"container", "name", "type"},
    ("network", "destroy"): {"name", "type"},
    ("network", "prune"): {"reclaimed"},
    ("volume", "create"): {"driver"},
    ("volume", "mount"): {"container", "destination", "driver", "propagation", "read/write"},
    ("volume", "unmount"): {"container", "driver"},
    ("volume", "destroy"): {"driver"},
    ("volume", "prune"): {"reclaimed"},
}
SCENARIO = """
    tag busybox ev-tag:1
    rmi ev-tag:1
    save -o ROOT/saved.tar busybox
    network create ev-net
    volume create ev-vol
    run -d --name ev-one --network ev-net -v ev-vol:/v --label team=a busybox sleep 1000
    exec ev-one true
    pause ev-one
    unpause ev-one
    top ev-one
    rename ev-one ev-two
    restart -t 0 ev-two
    stop -t 0 ev-two
    rm ev-two
    run --rm --name ev-three --network ev-net --label team=a busybox true
    volume rm ev-vol
    network rm ev-net
    image rm ev-gone:1
    container prune -f
    network prune -f
    volume prune -f
    image prune -f
"""


@pytest.fixture(scope="module")
def events(shared_daemon: Node) -> list[dict[str, object]]:
    """Run a scenario that triggers every event type, and return its events."""
    since = shared_daemon.docker("info", "-f", "{{.SystemTime}}").stdout.strip()
    image = ImageSpec(["ev-gone:1"], [busybox_layer()], {"Labels": {"x": "y"}})
    shared_daemon.docker("load", stdin=docker_archive([image]))
    for line in SCENARIO.strip().splitlines():
        shared_daemon.docker(*line.replace("ROOT", str(shared_daemon.root)).split())
    until = shared_daemon.docker("info", "-f", "{{.SystemTime}}").stdout.strip()
    lines = shared_daemon.docker(
        "events", "--since", since, "--until", until, "--format", "{{json .}}"
    ).stdout
    return [json.loads(line) for line in lines.splitlines()]


@pytest.mark.parametrize("kind_action", EXPECTED, ids=" ".join)
def test_event_has_exactly_the_attributes_of_docker(
    events: list[dict[str, object]], kind_action: tuple[str, str]
) -> None:
    attribute_sets = [
        set(event["Actor"]["Attributes"]) - {"x"}  # type: ignore[index]  # JSON
        for event in events
        if (event["Type"], event["Action"]) == kind_action
    ]

    assert attribute_sets
    assert all(attributes == EXPECTED[kind_action] for attributes in attribute_sets)


def test_no_other_events_are_emitted(events: list[dict[str, object]]) -> None:
    """Clients would not recognize them."""
    assert not {(event["Type"], event["Action"]) for event in events} - EXPECTED.keys()


def test_stop_emits_events_in_docker_order(events: list[dict[str, object]]) -> None:
    """Scripts wait for these events in sequence."""
    container = next(event for event in events if event["Action"] == "rename")["Actor"]["ID"]  # type: ignore[index]  # JSON
    actions = [
        str(event["Action"])
        for event in events
        if event["Type"] == "container" and event["Actor"]["ID"] == container  # type: ignore[index]  # JSON
    ]

    assert actions[-4:] == ["kill", "die", "stop", "destroy"]
    assert actions[:2] == ["create", "start"]


def test_run_rm_emits_events_in_docker_order(daemon: Node) -> None:
    """The order is that of Docker 20.10: networks are disconnected before `destroy`."""
    since = daemon.docker("info", "-f", "{{.SystemTime}}").stdout.strip()
    daemon.docker("network", "create", "ev-order")
    daemon.docker("run", "--rm", "--network", "ev-order", "-v", "/anonymous", "busybox", "true")
    until = daemon.docker("info", "-f", "{{.SystemTime}}").stdout.strip()
    daemon.docker("network", "rm", "ev-order")

    options = ("--since", since, "--until", until, "--format", "{{.Type}} {{.Action}}")
    events = daemon.docker("events", *options).stdout.splitlines()
    assert {"network connect", "volume mount"} <= set(events[: events.index("container start")])
    assert events[events.index("container start") :] == [
        "container start",
        "container die",
        "network disconnect",
        "volume unmount",
        "volume destroy",
        "container destroy",
    ]
