"""Every implemented operation responds, in the shape that the Engine API reference defines.

The reference (the Engine API's swagger.yaml) is read from $SKEP_SWAGGER or from next to the
repository. Without it, the schema tests are skipped.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from skep.api.access.table import DOCKER_OPERATIONS
from tests.api.swagger import SwaggerSpec
from tests.integration.node.daemon_health import UnixConnection
from tests.integration.node.node import Node

_DEFAULT_SWAGGER = Path(__file__).parents[4] / "shared" / "docker-api" / "swagger.yaml"
SWAGGER = Path(os.environ.get("SKEP_SWAGGER", _DEFAULT_SWAGGER))
IMPLEMENTED = [
    {"operation": row.name, "method": row.method, "path": row.path.replace(":path}", "}")}
    for row in DOCKER_OPERATIONS
]
_CONTAINER = {
    "Image": "busybox",
    "Cmd": ["sh", "-c", "echo out; echo err >&2; exec sleep 600"],
    "Labels": {"a": "b"},
    "ExposedPorts": {"80/tcp": {}},
    "Volumes": {"/data": {}},
    "HostConfig": {
        "PortBindings": {"80/tcp": [{"HostPort": ""}]},
        "Memory": 64 << 20,
        "Ulimits": [{"Name": "nofile", "Soft": 100, "Hard": 200}],
        "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 2},
    },
}
# Docker also returns null for these nil pointers, contrary to its reference.
_ALLOWED_NULLS = frozenset(
    {
        "$.HostConfig.MemorySwappiness: null is not of type integer",
        "$.HostConfig.OomKillDisable: null is not of type boolean",
        "$.ExitCode: null is not of type integer",
    }
)
GETS = [
    "/_ping", "/version", "/info", "/containers/json?all=1&size=1", "/containers/{box}/json?size=1",
    "/containers/{box}/top", "/images/json?digests=1&shared-size=1", "/images/busybox/json",
    "/images/busybox/attestations",
    "/images/busybox/history", "/volumes", "/volumes/contract", "/networks", "/networks/bridge",
    "/networks/bridge?verbose=1", "/system/df", "/exec/{exec}/json",
    "/containers/{box}/stats?stream=false", "/containers/{box}/changes",
]  # fmt: skip
POSTS: list[tuple[str, object, int]] = [
    ("/containers/create?name=contract-2", _CONTAINER, 201),
    ("/containers/{box}/exec", {"Cmd": ["true"]}, 201),
    ("/containers/{box}/update", {"Memory": 128 << 20, "MemorySwap": -1}, 200),
    ("/containers/{box}/kill?signal=KILL", None, 204),
    ("/containers/{box}/wait", None, 200),
    ("/containers/prune", None, 200),
    ("/networks/create", {"Name": "contract"}, 201),
    ("/networks/prune", None, 200),
    ("/volumes/create", {"Name": "contract-2", "Labels": {"a": "b"}}, 201),
    ("/volumes/prune", None, 200),
    ("/images/prune", None, 200),
    ("/images/busybox/tag?repo=contract&tag=1", None, 201),
    ("/commit?container={box}&repo=contract&tag=1", {}, 201),
]


def _reference_path_of(method: str, target: str) -> str:
    """Return the reference path that matches a request target, or "" if it is not implemented."""
    parts = target.partition("?")[0].split("/")
    for row in IMPLEMENTED:
        segments = row["path"].split("/")
        if row["method"] != method or len(segments) != len(parts):
            continue
        if all(a == b or a.startswith("{") for a, b in zip(segments, parts, strict=True)):
            return row["path"]
    return ""


def _call(node: Node, method: str, target: str, content: object = None) -> tuple[int, bytes]:
    connection = UnixConnection(node)
    body = None if content is None else json.dumps(content).encode()
    connection.request(method, target, body, {"Content-Type": "application/json"} if body else {})
    response = connection.getresponse()
    received = response.read()
    connection.close()
    return response.status, received


@pytest.mark.parametrize("row", IMPLEMENTED, ids=lambda row: row["operation"])
def test_implemented_operation_responds(daemon: Node, row: dict[str, str]) -> None:
    """A request for a missing object gets neither 501, a routing 404 nor an internal error."""
    target = row["path"].replace("{id}", "nobody").replace("{name}", "nobody")
    if row["operation"] == "SystemEvents":
        target += "?until=1"
    if row["operation"] == "ImageCreate":
        target += "?fromImage=127.0.0.1:1/nobody&tag=1"
    content: object = {} if row["method"] == "POST" else None
    # Without a registry's address, these three would ask Docker Hub.
    if row["operation"] == "DistributionInspect":
        target = "/distribution/127.0.0.1:1/nobody/json"
    if row["operation"] == "ImageSearch":
        target += "?term=127.0.0.1:1/nobody"
    if row["operation"] == "SystemAuth":
        content = {"serveraddress": "127.0.0.1:1"}
    if row["operation"] == "SwarmInit":
        content = {"AdvertiseAddr": "nobody:nobody"}  # `{}` would turn the daemon into a manager

    status, received = _call(daemon, row["method"], target, content)

    assert status != 501, received
    assert b"page not found" not in received
    assert status != 500 or b"internal error" not in received


@pytest.fixture(scope="module")
def reference() -> SwaggerSpec:
    """Return the Engine API's reference."""
    if not SWAGGER.exists():
        pytest.skip("needs the Engine API's swagger.yaml in $SKEP_SWAGGER")
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    return SwaggerSpec(yaml.load(SWAGGER.read_text(), loader))


@pytest.fixture
def names(daemon: Node) -> Iterator[dict[str, str]]:
    """Yield the ids of a running container, an exec and a volume."""
    ids: dict[str, str] = {}
    for key, target, content in (
        ("box", "/containers/create?name=contract", _CONTAINER),
        ("volume", "/volumes/create", {"Name": "contract"}),
    ):
        response = json.loads(_call(daemon, "POST", target, content)[1])
        ids[key] = response.get("Id") or response["Name"]
    assert _call(daemon, "POST", f"/containers/{ids['box']}/start")[0] == 204
    ids["exec"] = json.loads(
        _call(daemon, "POST", f"/containers/{ids['box']}/exec", {"Cmd": ["true"]})[1]
    )["Id"]
    yield ids
    daemon.remove_containers()
    daemon.docker("volume", "rm", "-f", "contract", "contract-2")
    daemon.docker("network", "rm", "contract", check=False)
    daemon.docker("rmi", "contract:1", check=False)


def _find_violations(
    reference: SwaggerSpec, method: str, target: str, status: int, received: bytes
) -> list[str]:
    schema = reference.schema(_reference_path_of(method, target), method, status)
    if schema is None or schema == {"type": "string"} or not received.strip():
        return []
    value: Any = json.loads(received)
    return [
        violation
        for violation in reference.violations(value, schema)
        if violation not in _ALLOWED_NULLS
    ]


@pytest.mark.parametrize("target", [target for target in GETS if _reference_path_of("GET", target)])
def test_get_responses_match_the_reference_schema(
    daemon: Node, reference: SwaggerSpec, names: dict[str, str], target: str
) -> None:
    target = target.format(**names)

    status, received = _call(daemon, "GET", target)

    assert status == 200, received
    if target != "/_ping":
        assert _find_violations(reference, "GET", target, status, received) == []


@pytest.mark.parametrize(
    ("target", "content", "expected"),
    [row for row in POSTS if _reference_path_of("POST", row[0])],
    ids=lambda value: value if isinstance(value, str) else None,
)
def test_post_responses_match_the_reference_schema(
    daemon: Node,
    reference: SwaggerSpec,
    names: dict[str, str],
    target: str,
    content: object,
    expected: int,
) -> None:
    target = target.format(**names)
    if target.endswith("/wait"):
        assert _call(daemon, "POST", f"/containers/{names['box']}/stop?t=0")[0] == 204

    status, received = _call(daemon, "POST", target, content)

    assert status == expected, received
    assert _find_violations(reference, "POST", target, status, received) == []
