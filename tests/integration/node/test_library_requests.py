"""Requests that client libraries send but the docker CLI does not, with dockerd's results."""

from __future__ import annotations

import json
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.integration.node.daemon_health import UnixConnection
from tests.integration.node.hijacked import HijackedClient
from tests.integration.node.node import Node
from tests.integration.node.raw_requests import SLEEPER, send_request
from tests.support.waiting import wait_until


def _create(daemon: Node, version: str = "1.56", **body: object) -> str:
    path = f"/v{version}/containers/create"
    status, response = send_request(daemon, "POST", path, {"Image": "busybox", **body})
    assert status == 201, response
    return str(response["Id"])


def _read(daemon: Node, path: str, size: int | None = None) -> bytes:
    connection = UnixConnection(daemon)
    connection.request("GET", path)
    content = connection.getresponse().read(size)
    connection.close()
    return content


def _row(daemon: Node, container_id: str) -> Any:
    _, rows = send_request(daemon, "GET", "/containers/json?all=1")
    return next(row for row in rows if row["Id"] == container_id)


def test_client_disconnect_does_not_corrupt_the_next_request(daemon: Node) -> None:
    prefix = f"/containers/{_create(daemon)}"
    expected = len(_read(daemon, f"{prefix}/export"))
    sizes = set()

    for _ in range(12):
        _read(daemon, f"{prefix}/archive?path=/etc", 600)
        sizes.add(len(_read(daemon, f"{prefix}/export")))

    assert sizes == {expected}


def test_state_has_the_exit_code_when_the_attached_output_ends(daemon: Node) -> None:
    container_id = _create(daemon, Cmd=["sh", "-c", "echo hi; exit 3"])
    states = set()

    for _ in range(5):
        attached = HijackedClient(
            daemon.socket, f"/containers/{container_id}/attach?stream=1&stdout=1"
        )
        send_request(daemon, "POST", f"/containers/{container_id}/start")
        attached.read_all()
        state = send_request(daemon, "GET", f"/containers/{container_id}/json")[1]["State"]
        attached.close()
        states.add((state["Status"], state["ExitCode"]))

    assert states == {("exited", 3)}


def test_auto_removed_container_still_gives_its_log_and_exit_code(daemon: Node) -> None:
    command = ["sh", "-c", "echo hi; exit 4"]
    prefix = f"/containers/{_create(daemon, Cmd=command, HostConfig={'AutoRemove': True})}"
    send_request(daemon, "POST", f"{prefix}/start")
    wait_until(lambda: send_request(daemon, "GET", f"{prefix}/json")[0] == 404, "the removal")

    log = _read(daemon, f"{prefix}/logs?stdout=1&follow=1")
    inspects = [send_request(daemon, "GET", f"{prefix}/json")[0] for _ in range(2)]
    status, response = send_request(daemon, "POST", f"{prefix}/wait")

    assert inspects == [200, 404]
    assert (log[8:], status, response["StatusCode"]) == (b"hi\n", 200, 4)


def test_docker_py_runs_a_short_command_with_auto_remove(daemon: Node) -> None:
    with closing(daemon.api()) as client:
        outputs = [client.containers.run("busybox", "echo hi", auto_remove=True) for _ in range(3)]

    assert outputs == [b"hi\n"] * 3


def test_named_endpoint_replaces_the_default_bridge(daemon: Node) -> None:
    daemon.docker("network", "create", "--internal", "l-inner")
    networking = {"EndpointsConfig": {"l-inner": {}}}
    container_id = _create(daemon, Cmd=["ip", "route"], NetworkingConfig=networking)

    routes = daemon.docker("start", "-a", container_id).stdout
    networks = list(_row(daemon, container_id)["NetworkSettings"]["Networks"])
    daemon.docker("network", "rm", "l-inner")

    assert (networks, "default" in routes) == (["l-inner"], False)


@pytest.mark.parametrize(
    "body", [{"NetworkDisabled": True}, {"NetworkingConfig": {"EndpointsConfig": {"none": {}}}}]
)
def test_container_without_networks_has_no_route(daemon: Node, body: dict[str, Any]) -> None:
    container_id = _create(daemon, Cmd=["ip", "route"], **body)

    assert daemon.docker("start", "-a", container_id).stdout == ""


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"HostConfig": {"CpuShares": -1}}, "invalid CPU shares (-1)"),
        ({"HostConfig": {"Annotations": {"": "a"}}}, "invalid Annotations"),
        ({"HostConfig": {"NetworkMode": "host", "Links": ["a"]}}, "can't be used with links"),
        ({"MacAddress": "zz"}, "invalid config for network bridge"),
        (
            {"NetworkingConfig": {"EndpointsConfig": {"bridge": {"Aliases": ["a"]}}}},
            "invalid config for network bridge",
        ),
    ],
)
def test_invalid_container_is_refused_at_create(
    daemon: Node, body: dict[str, Any], message: str
) -> None:
    status, response = send_request(
        daemon, "POST", "/containers/create", {"Image": "busybox", **body}
    )

    assert (status, message in response["message"]) == (400, True)


def test_exec_of_an_unknown_user_is_refused_at_create(daemon: Node) -> None:
    daemon.docker("run", "-d", "--name", "web", *SLEEPER)
    daemon.docker("exec", "-u", "www", "web", "true")

    status, _ = send_request(
        daemon, "POST", "/containers/web/exec", {"User": "nosuch", "Cmd": ["id"]}
    )

    assert (status, daemon.inspect("web")["ExecIDs"]) == (400, None)


def test_query_arguments_may_be_sent_as_a_form(daemon: Node) -> None:
    container_id = _create(daemon)
    connection = UnixConnection(daemon)
    headers = {"Content-Type": "application/x-www-form-urlencoded"}

    connection.request("POST", f"/containers/{container_id}/rename", "name=formed", headers)
    status = connection.getresponse().status
    connection.close()

    assert (status, daemon.inspect(container_id)["Name"]) == (204, "/formed")


@pytest.mark.parametrize("network", ["host", "none"])
def test_list_shows_no_ports_in_host_or_none_network_mode(daemon: Node, network: str) -> None:
    result = daemon.docker("run", "-d", "--network", network, "--expose", "80", *SLEEPER)

    assert _row(daemon, result.stdout.strip())["Ports"] == []


def test_list_shows_the_image_id_once_its_name_is_gone(daemon: Node) -> None:
    daemon.docker("tag", "busybox", "l-gone")
    container_id = _create(daemon, Image="l-gone")
    before = _row(daemon, container_id)["Image"]
    daemon.docker("rmi", "l-gone")

    row = _row(daemon, container_id)

    assert (before, row["Image"]) == ("l-gone", row["ImageID"])


def test_task_containers_are_found_by_is_task(daemon: Node) -> None:
    task = _create(daemon, Labels={"com.docker.swarm.task": ""})
    _create(daemon)

    ids = daemon.docker("ps", "-aq", "--no-trunc", "--filter", "is-task=true").stdout.split()

    assert ids == [task]


def test_privileged_container_has_no_masked_paths(daemon: Node) -> None:
    host: Any = daemon.inspect(_create(daemon, HostConfig={"Privileged": True}))["HostConfig"]

    assert (host["MaskedPaths"], host["ReadonlyPaths"]) == (None, None)


def test_tmpfs_with_a_trailing_slash_is_not_among_the_mounts(daemon: Node) -> None:
    container_id = _create(daemon, HostConfig={"Tmpfs": {"/x/": "defaults"}})

    daemon.docker("start", "-a", container_id)

    assert daemon.inspect(container_id)["Mounts"] == []


@pytest.mark.parametrize(("version", "is_writable"), [("1.43", True), ("1.44", False)])
def test_read_only_bind_is_recursive_from_1_44_on(
    daemon: Node, tmp_path: Path, version: str, is_writable: bool
) -> None:
    inner = tmp_path / "inner"
    inner.mkdir()
    host = {"Binds": [f"{tmp_path}:/x:ro"]}
    container_id = _create(daemon, version, Cmd=["touch", "/x/inner/f"], HostConfig=host)
    subprocess.run(["mount", "-t", "tmpfs", "l-inner", inner], check=True)

    try:
        result = daemon.docker("start", "-a", container_id, check=False)
    finally:
        subprocess.run(["umount", inner], check=True)

    assert (result.returncode == 0) == is_writable


def test_old_versions_ignore_newer_arguments(daemon: Node) -> None:
    daemon.docker("run", "-d", "--name", "web", *SLEEPER)

    stopped, _ = send_request(daemon, "POST", "/v1.41/containers/web/stop?t=0&signal=nosuch")
    _, waited = send_request(daemon, "POST", "/v1.29/containers/web/wait?condition=removed")
    _, usage = send_request(daemon, "GET", "/v1.41/system/df?type=volume")

    assert (stopped, waited["StatusCode"], "Images" in usage) == (204, 137, True)


def test_old_api_versions_get_the_legacy_image_list(daemon: Node) -> None:
    _, filtered = send_request(daemon, "GET", "/v1.40/images/json?filter=nosuch")
    counts = [
        json.loads(_read(daemon, f"/v{version}/images/json"))[0]["Containers"]
        for version in ("1.50", "1.51")
    ]

    assert (filtered, counts) == ([], [-1, 0])
