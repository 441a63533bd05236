"""Fetch the parts of a bundle. A part that cannot be had is named, and stops no other."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path
from time import monotonic
from typing import Any, Final, TypeVar

import msgspec
from msgspec.structs import replace

from skep.api.errors import SkepError, Unavailable
from skep.api.plugins.names import EXEC_ROOT_VARIABLE
from skep.api.types.monitoring.cluster_events import BOOKMARK, ClusterEvent
from skep.api.types.monitoring.cluster_status import ClusterStatus
from skep.api.types.monitoring.diagnostics import (
    CLUSTER_DIAGNOSTICS_PATH,
    CLUSTER_DIAGNOSTICS_TIMEOUT_S,
    MAX_PART_BYTES,
    NODE_DIAGNOSTICS_PATH,
    NodeDiagnostics,
    NodeDiagnosticsResult,
)
from skep.api.types.monitoring.overview import MANAGER_SILENT, Overview
from skep.api.types.networks import Network
from skep.api.types.nodes import Node
from skep.api.types.services import Service
from skep.api.types.swarm import ClusterInfo, LocalNodeState
from skep.api.types.system import SystemInfo, SystemVersion
from skep.api.types.tasks import Task
from skep.client.bundle.archive import BundleArchive, to_file_name
from skep.client.bundle.core.doctor import diagnose_report
from skep.client.bundle.core.sanitize import Message
from skep.client.connection.api_client import ApiClient, ErrorResponse, read_chunks
from skep.client.core.endpoint import DEFAULT_SOCKET
from skep.process.recent_logs import DAEMON, MANAGER, get_recent_log_path, read_log_records

T = TypeVar("T")

_TIMEOUT_S: Final = 20.0
_MAX_RESPONSE_BYTES: Final = 64 << 20
_MAX_OBJECTS: Final = 5000
_LISTS: Final[Mapping[str, Any]] = {
    "nodes": list[Node],
    "services": list[Service],
    "tasks": list[Task],
    "networks": list[Network],
}
# The events of containers are in the nodes' reports.
_EVENT_TYPES: Final = ("config", "network", "node", "secret", "service", "stack", "task")
_REFUSALS: Final = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
_NO_ROUTE: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.NOT_IMPLEMENTED)
_DEFAULT_EXEC_ROOT: Final = "/run/skep"


class BundleCollector:
    """Fills an archive from one daemon or manager, and through it from all nodes."""

    def __init__(self, api: ApiClient, archive: BundleArchive) -> None:
        self._api = api
        self._archive = archive
        self._node_names: dict[str, str] = {}
        """The nodes whose reports have yet to arrive, by id."""

    def collect(self) -> None:
        """Add all parts. Errors: SkepError if the user is refused, or no part could be had."""
        try:
            own = self._fetch_own_report()
        except SkepError as error:
            if _is_refusal(error) or not self._add_local_logs():
                raise
            self._archive.missing.append(("all but this machine's logs", error.message))
            return
        swarm = None if own is None or own.Info is None else own.Info.Swarm
        own_id = swarm.NodeID if swarm else ""
        if reason := _explain_no_manager(own):
            self._archive.missing.append(("cluster", reason))
        has_manager = not reason and (not swarm or swarm.LocalNodeState != LocalNodeState.INACTIVE)
        if has_manager:
            self._add_cluster()  # first, so that the nodes' messages keep its objects' names
        if own is not None:
            self._add_node(own.Info.Name if own.Info else "local", own_id, own)
        if has_manager:
            self._add_other_nodes(own_id)

    def _fetch_own_report(self) -> NodeDiagnostics | None:
        """Return the report of the connected node; None if it is a manager without an engine."""
        try:
            return self._fetch(NODE_DIAGNOSTICS_PATH, NodeDiagnostics, probe=1)
        except ErrorResponse as error:
            if error.http_status not in _NO_ROUTE:
                raise
            if error.http_status == HTTPStatus.NOT_IMPLEMENTED:
                return None
        return NodeDiagnostics(
            Time=0,
            Version=self._fetch("/version", SystemVersion),
            Info=self._fetch("/info", SystemInfo),
            Missing={"report": "it runs a release before 0.4.0, which reports only its system"},
        )

    def _add_local_logs(self) -> bool:
        """Add the logs of a daemon on this machine that does not answer; False without any."""
        endpoint, exec_root = self._api.endpoint, os.environ.get(EXEC_ROOT_VARIABLE)
        if endpoint.scheme == "unix" and (exec_root or endpoint.path == DEFAULT_SOCKET):
            for process in (DAEMON, MANAGER):
                path = get_recent_log_path(Path(exec_root or _DEFAULT_EXEC_ROOT), process)
                with self._part(f"the log of the {process}"):
                    records = read_log_records(path, MAX_PART_BYTES)
                    self._archive.add_records(f"nodes/local/{process}.jsonl", records)
        return bool(self._archive.sizes)

    def _add_cluster(self) -> None:
        archive, has_quorum = self._archive, True
        with self._part("cluster/raft.json"):
            status = self._fetch("/cluster/status", ClusterStatus)
            archive.add_document("cluster/raft.json", status)
            has_quorum = status.HasQuorum
        if has_quorum:
            self._add_objects()
        else:
            reason = "the managers have no quorum, and cannot list them"
            archive.missing.append(("nodes, services, tasks, networks and events", reason))
        with self._part("cluster/status.json"):
            archive.add_document("cluster/status.json", self._fetch("/cluster/overview", Overview))

    def _add_objects(self) -> None:
        archive = self._archive
        with self._part(path := "cluster/swarm.json"):
            # The type leaves out the join tokens. `/info` has it without an audit of their reading.
            info = self._fetch("/info", SystemInfo)
            archive.add_document(path, info.Swarm.Cluster or ClusterInfo())
        for kind, list_type in _LISTS.items():
            with self._part(path := f"cluster/{kind}.jsonl"):
                objects = self._fetch(f"/{kind}", list_type, limit=_MAX_OBJECTS + 1)
                archive.add_records(path, objects[:_MAX_OBJECTS])
                if kind == "nodes":
                    self._node_names = {n.ID: n.Description.Hostname or n.ID for n in objects}
                if len(objects) > _MAX_OBJECTS:
                    archive.missing.append((path, f"it has only the first {_MAX_OBJECTS} objects"))
        with self._part(path := "cluster/events.jsonl"):
            query = {"since": 0, "follow": 0, "filters": {"type": _EVENT_TYPES}}
            lines = self._read("/cluster/event-stream", query).splitlines()
            events = (msgspec.json.decode(line, type=ClusterEvent) for line in lines if line)
            last_events = deque((e for e in events if e.Type != BOOKMARK), _MAX_OBJECTS)
            archive.add_records(path, last_events)

    def _add_other_nodes(self, own_id: str) -> None:
        self._node_names.pop(own_id, None)
        reason = "the manager has sent no report for it"
        try:
            for line in self._api.stream_lines(
                CLUSTER_DIAGNOSTICS_PATH,
                query={"skip": own_id},
                timeout_s=CLUSTER_DIAGNOSTICS_TIMEOUT_S,
            ):
                self._add_result(line)
        except SkepError as error:
            if _is_refusal(error):
                raise
            is_old = isinstance(error, ErrorResponse) and error.http_status in _NO_ROUTE
            reason = "this manager runs a release before 0.4.0" if is_old else error.message
            if not self._node_names:
                self._archive.missing.append(("the other nodes", reason))
        self._archive.missing += [(f"node {name}", reason) for name in self._node_names.values()]

    def _add_result(self, line: bytes) -> None:
        try:
            result = msgspec.json.decode(line, type=NodeDiagnosticsResult)
        except msgspec.MsgspecError:
            return  # the node stays in `_node_names`
        self._node_names.pop(result.NodeID, None)
        if result.Report is None:
            self._archive.missing.append((f"node {result.Node}", result.Error))
        else:
            self._add_node(result.Node, result.NodeID, result.Report)

    def _add_node(self, name: str, node_id: str, report: NodeDiagnostics) -> None:
        archive, folder = self._archive, f"nodes/{to_file_name(name)}"
        if f"{folder}/node.json" in archive.sizes:  # host names need not be unique
            folder += f"-{to_file_name(node_id)}"
        facts = replace(
            report, Problems=[], Differences=[], Containers=[], Events=[], Network={},
            DaemonLog=[], ManagerLog=[],
        )  # fmt: skip
        archive.add_document(f"{folder}/node.json", facts)
        archive.add_records(f"{folder}/containers.jsonl", report.Containers)
        archive.add_records(f"{folder}/events.jsonl", report.Events)
        archive.add_records(f"{folder}/daemon.jsonl", report.DaemonLog)
        archive.add_records(f"{folder}/manager.jsonl", report.ManagerLog)
        problems = [*map(Message, diagnose_report(report)), *report.Problems]
        archive.add_document(f"{folder}/doctor.json", problems)
        for listing, lines in report.Network.items():
            archive.add_listing(f"{folder}/{to_file_name(listing)}.txt", lines)
        archive.missing += [(f"node {name}: {part}", why) for part, why in report.Missing.items()]

    @contextmanager
    def _part(self, name: str) -> Iterator[None]:
        """Name a part as missing if the block fails."""
        try:
            yield
        except (SkepError, PermissionError, msgspec.MsgspecError) as error:
            self._archive.missing.append((name, str(error)))

    def _fetch(self, path: str, response_type: type[T], **query: object) -> T:
        try:
            return msgspec.json.decode(self._read(path, query), type=response_type)
        except msgspec.MsgspecError as error:
            raise SkepError(f"unexpected response from {self._api.endpoint}: {error}") from error

    def _read(self, path: str, query: Mapping[str, object]) -> bytes:
        body, deadline_s = bytearray(), monotonic() + _TIMEOUT_S
        with self._api.open("GET", path, query=query, timeout_s=_TIMEOUT_S) as response:
            for chunk in read_chunks(response):
                body += chunk
                if len(body) > _MAX_RESPONSE_BYTES or monotonic() > deadline_s:
                    raise Unavailable("the response is too large, or too slow")
        return bytes(body)


def _is_refusal(error: SkepError) -> bool:
    return isinstance(error, ErrorResponse) and error.http_status in _REFUSALS


def _explain_no_manager(own: NodeDiagnostics | None) -> str:
    """Return why a member of a swarm cannot tell about the cluster, or ""."""
    if own is None or own.Info is None:
        return ""
    swarm = own.Info.Swarm
    if swarm.LocalNodeState != LocalNodeState.INACTIVE and not swarm.ControlAvailable:
        return "this node is not a working manager: for all nodes, run the command on a manager"
    if any(problem.Reason == MANAGER_SILENT for problem in own.Problems):
        return "this node's manager does not answer: for all nodes, use another manager"
    return ""
