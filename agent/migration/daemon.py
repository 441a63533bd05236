"""Engine API client that `skep migrate` uses for both Docker and Skep."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from http.client import HTTPResponse
from pathlib import Path
from types import MappingProxyType
from typing import Any
from urllib.parse import quote, urlencode

from agent.migration.core.inventory import Inventory, Json, get_userns_mapping
from skep.api.errors import SkepError
from skep.client.connection.api_client import ErrorResponse, connect_socket

_TIMEOUT_S = 600.0
_CHUNK_BYTES = 1 << 20


class DaemonError(SkepError):
    """The daemon responded with an error, or a migration step failed on it."""


class DaemonClient:
    """Sends requests to a daemon's unix socket, each on its own connection."""

    def __init__(self, path: Path, name: str) -> None:
        self._path = path
        self._name = name

    def get(self, target: str) -> Any:
        """Return a decoded response. Errors: Unavailable, DaemonError."""
        with self._request("GET", target) as response:
            return json.loads(response.read())

    def post(self, target: str, body: Mapping[str, object] | None = None) -> Any:
        """Send a request, and return the decoded response, None for an empty one."""
        with self._request("POST", target, body) as response:
            response_body = response.read()
        return json.loads(response_body) if response_body.strip() else None

    def delete(self, target: str) -> None:
        """Send a DELETE request."""
        with self._request("DELETE", target) as response:
            response.read()

    def stream(self, target: str) -> Iterator[bytes]:
        """Send a GET request, and yield the response body in chunks."""
        with self._request("GET", target) as response:
            while chunk := response.read(_CHUNK_BYTES):
                yield chunk

    def upload(self, method: str, target: str, chunks: Iterator[bytes]) -> bytes:
        """Stream a tar archive as the request body; return the response body."""
        with self._request(
            method, target, chunks, {"Content-Type": "application/x-tar"}
        ) as response:
            return response.read()

    def fetch_inventory(self) -> Inventory:
        """Return all objects, with containers and networks as `inspect` shows them."""
        containers = self.get("/containers/json?all=1")
        plugins: list[Json] = []
        with suppress(DaemonError):  # a daemon without plugins may lack the route
            plugins = self.get("/plugins") or []
        return Inventory(
            images=self.get("/images/json?all=1"),
            networks=self.get("/networks"),
            volumes=self.get("/volumes")["Volumes"] or (),
            containers=[
                self.get(f"/containers/{container['Id']}/json") for container in containers
            ],
            plugins=plugins,
            userns_mapping=get_userns_mapping(self.get("/info")),
        )

    def fetch_container_states(self) -> dict[str, str]:
        """Return a map from each container's name and id to its state."""
        return {
            ref.removeprefix("/"): container["State"]
            for container in self.get("/containers/json?all=1")
            for ref in (container["Id"], *container["Names"])
        }

    def read_link(self, container_id: str, path: str) -> str:
        """Return the absolute target of a symbolic link in a container, "" for any other path."""
        target = with_query(f"/containers/{container_id}/archive", path=path)
        with suppress(DaemonError), self._request("HEAD", target) as response:
            path_stat = json.loads(
                base64.b64decode(response.headers["X-Docker-Container-Path-Stat"])
            )
            return str(path_stat.get("linkTarget", ""))
        return ""

    @contextmanager
    def _request(
        self,
        method: str,
        target: str,
        body: Mapping[str, object] | Iterator[bytes] | None = None,
        headers: Mapping[str, str] = MappingProxyType({}),
    ) -> Iterator[HTTPResponse]:
        try:
            with connect_socket(self._path).open(
                method, target, body=body, headers=headers, timeout_s=_TIMEOUT_S
            ) as response:
                yield response
        except ErrorResponse as error:
            raise DaemonError(f"{self._name}: {error.message}") from error


def with_query(target: str, /, **params: object) -> str:
    """Return the request target with these query parameters appended."""
    return f"{target}?{urlencode(params, doseq=True, quote_via=quote)}"
