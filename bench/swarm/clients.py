"""Clients of the load generator that write to a swarm. Their services have no replicas."""

from __future__ import annotations

from itertools import count

import msgspec

from bench.harness.api import Connection
from bench.harness.load import Client, encode_request, repeat_get

_numbers = count()


class _Version(msgspec.Struct):
    Index: int


class _Service(msgspec.Struct):
    Version: _Version


def build_service_spec(name: str = "") -> dict[str, object]:
    """Return the spec of a service; by default it has an unused name."""
    container = {"Image": "busybox:latest", "Args": ["sleep", "9"]}
    return {
        "Name": name or f"bench-{next(_numbers)}",
        "TaskTemplate": {"ContainerSpec": container},
        "Mode": {"Replicated": {"Replicas": 0}},
    }


def _add_service(path: str) -> str:
    """Create a service; return its name."""
    spec, api = build_service_spec(), Connection(path)
    api.call("POST", "/services/create", spec)
    api.close()
    return str(spec["Name"])


def create_services() -> Client:
    """Return a client that creates services."""
    while True:
        yield encode_request("POST", "/services/create", msgspec.json.encode(build_service_spec()))
        yield None


def create_secrets() -> Client:
    """Return a client that creates secrets."""
    while True:
        spec = {"Name": f"bench-{next(_numbers)}", "Data": bytes(32)}
        yield encode_request("POST", "/secrets/create", msgspec.json.encode(spec))
        yield None


def inspect_service(path: str) -> Client:
    """Create a service, and return a client that inspects it."""
    return repeat_get(f"/services/{_add_service(path)}")


def update_service(path: str) -> Client:
    """Create a service, and return a client that changes its labels."""
    return _relabel(_add_service(path))


def _relabel(name: str) -> Client:
    """Inspect a service for its version, as `docker service update` does, and then update it."""
    while True:
        inspected = yield encode_request("GET", f"/services/{name}")
        version = msgspec.json.decode(inspected, type=_Service).Version.Index
        spec = {**build_service_spec(name), "Labels": {"version": str(version)}}
        target = f"/services/{name}/update?version={version}"
        yield encode_request("POST", target, msgspec.json.encode(spec))
        yield None
