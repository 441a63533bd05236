"""A real manager rejects invalid service specs from clients and invalid reports from agents."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import pytest

from agent.link.link import Link
from agent.link.messages import SessionMessage, SessionRequest, watch_session
from agent.tasks.assignments_wire import statuses_to_wire
from protos import calls
from skep.api.errors import Forbidden, InvalidArgument, NotFound, SkepError
from skep.api.types.nodes import NodeDescription
from skep.api.types.tasks import TaskState, TaskStatus
from skep.pki.certificate_files import CertificateFiles
from skep.pki.channels import Credentials
from tests.integration.managers.joining import get_certificate
from tests.integration.managers.process import ManagerProcess
from tests.rpc.servers import open_link
from tests.support.waiting import wait_until

S = TaskState
INVALID = "rpc error: code = InvalidArgument desc = "


def spec(name: str = "web", **fields: Any) -> dict[str, Any]:
    """Return a service's spec."""
    return {"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}, **fields}


def template(**fields: Any) -> dict[str, Any]:
    """Return a task template."""
    return {"ContainerSpec": {"Image": "busybox"}, **fields}


def container(**fields: Any) -> dict[str, Any]:
    """Return a task template with these fields of the container."""
    return {"ContainerSpec": {"Image": "busybox", **fields}}


def reference(kind: str) -> dict[str, Any]:
    """Return a reference to a secret or config that does not exist."""
    return {f"{kind}ID": "nosuch", f"{kind}Name": "nosuch", "File": {"Name": "f", "Mode": 292}}


@pytest.mark.parametrize(
    ("body", "status", "message"),
    [
        (spec(Mode={"Replicated": {"Replicas": 10**9}}), 400, "Number of replicas must be at most"),
        (spec(Mode={"Replicated": {"Replicas": -1}}), 400, ""),
        (spec(Mode={"Replicated": {"Replicas": 2**70}}), 400, ""),
        (spec(Mode={"Replicated": {}, "Global": {}}), 400, "must specify only one service mode"),
        (spec(Mode={"GlobalJob": {}}, UpdateConfig={}), 400, "Jobs may not have an update config"),
        (spec(Networks=[{"Target": "nosuch"}]), 404, "network nosuch not found"),
        # With a hyphen, the name cannot be a prefix of the ingress network's random id.
        (spec(TaskTemplate=template(Networks=[{"Target": "x-y"}])), 404, "network x-y not found"),
        (spec(TaskTemplate=container(Secrets=[reference("Secret")])), 400, "secret"),
        (spec(TaskTemplate=container(Configs=[reference("Config")])), 400, "config"),
        (spec(TaskTemplate=template(Placement={"Constraints": ["node.x"]})), 400, "constraint"),
        (spec(TaskTemplate={}), 400, ""),
        (spec(TaskTemplate=None), 400, ""),
        (spec(TaskTemplate=[]), 400, ""),
        (spec("web db"), 400, "name must be valid as a DNS name component"),
        (spec("w" * 64), 400, "name must be 63 characters or fewer"),
        (spec(EndpointSpec={"Mode": "teleport"}), 400, ""),
        (spec(UpdateConfig={"FailureAction": "despair"}), 400, "despair"),
        (spec(UpdateConfig={"Order": "sideways"}), 400, "sideways"),
    ],
)
def test_invalid_spec_is_refused_and_creates_no_service(
    cluster: ManagerProcess, body: dict[str, Any], status: int, message: str
) -> None:
    response = cluster.request("POST", "/services/create", body)

    assert status == response.status, response.body
    assert message in response.message
    assert cluster.get("/services") == []


def test_update_with_a_stale_version_is_refused_with_dockers_message(
    cluster: ManagerProcess,
) -> None:
    """Source: Engine API, ServiceUpdate; Docker answers 500."""
    created = cluster.request(
        "POST", "/services/create", spec(Mode={"Replicated": {"Replicas": 0}})
    )
    path = f"/services/{created.json()['ID']}"
    version = cluster.get(path)["Version"]["Index"]
    fresh = cluster.request("POST", f"{path}/update?version={version}", spec(Labels={"a": "1"}))

    stale = cluster.request("POST", f"{path}/update?version={version}", spec(Labels={"a": "2"}))

    assert (fresh.status, stale.status) == (200, 500)
    assert stale.message == "rpc error: code = Unknown desc = update out of sequence"
    assert cluster.get(path)["Spec"]["Labels"] == {"a": "1"}
    for bad in ("", "x", "-1", str(2**80)):
        assert cluster.request("POST", f"{path}/update?version={bad}", spec()).status == 400
    cluster.request("DELETE", path)
    assert cluster.request("POST", f"{path}/update?version={version}", spec()).status == 404


@dataclass
class RogueAgent:
    """An agent with a valid certificate that reports any state a test asks for."""

    node_id: str
    dispatcher: Link
    session_id: str

    async def report(self, task_id: str, state: TaskState, session_id: str = "") -> None:
        """Report a task's state."""
        status = TaskStatus(State=state, Message="seen", Timestamp="2100-01-01T00:00:00Z")
        request = statuses_to_wire(session_id or self.session_id, {task_id: status})
        await self.dispatcher.call(calls.REPORT_TASKS, request)


@asynccontextmanager
async def open_session(
    cluster: ManagerProcess, node_id: str, credentials: Credentials
) -> AsyncIterator[RogueAgent]:
    """Open a dispatcher session, and yield its agent."""
    dispatcher = open_link(cluster.address, credentials)
    session = watch_session(
        dispatcher,
        SessionRequest(description=NodeDescription(Hostname=node_id), address="127.0.0.1"),
    )
    try:
        first = await anext(aiter(session))
        assert isinstance(first, SessionMessage)
        yield RogueAgent(node_id, dispatcher, first.session_id)
    finally:
        await dispatcher.connection.close()


def admit_worker(cluster: ManagerProcess, node: ManagerProcess) -> tuple[str, Credentials]:
    """Admit a new worker; return its node ID and credentials."""
    token = cluster.get("/swarm")["JoinTokens"]["Worker"]
    node_id = get_certificate(node, token, cluster)
    return node_id, CertificateFiles(node.state).load()


def wait_for_assignment(cluster: ManagerProcess, service_id: str) -> dict[str, Any]:
    """Wait until a service's only task is assigned to a node; return the task."""
    assigned: list[dict[str, Any]] = []

    def has_node() -> bool:
        tasks = cluster.get("/tasks")
        assigned[:] = [
            task for task in tasks if task["ServiceID"] == service_id and task.get("NodeID")
        ]
        return len(assigned) == 1

    wait_until(has_node)
    return assigned[0]


async def assert_refused(report: Any, error: type[SkepError], message: str) -> None:
    """Assert that a report fails with this error."""
    with pytest.raises(error, match=message):
        await report


@pytest.fixture
def workers(
    cluster: ManagerProcess, tmp_path_factory: pytest.TempPathFactory
) -> list[tuple[str, Credentials]]:
    """Provide two workers' ids and certificates."""
    return [
        admit_worker(cluster, ManagerProcess(tmp_path_factory.mktemp("node"))) for _ in range(2)
    ]


async def test_invalid_task_status_reports_change_nothing(
    cluster: ManagerProcess, workers: list[tuple[str, Credentials]]
) -> None:
    """Covers manager-only states, unknown or foreign tasks, wrong sessions and regressions."""
    own, other = workers
    async with open_session(cluster, *own) as agent, open_session(cluster, *other) as foreign:
        pinned = template(Placement={"Constraints": [f"node.id=={agent.node_id}"]})
        created = cluster.request("POST", "/services/create", spec(TaskTemplate=pinned))
        task = await asyncio.to_thread(wait_for_assignment, cluster, created.json()["ID"])
        task_id = task["ID"]

        for state in (S.NEW, S.PENDING, S.ASSIGNED, S.ORPHANED, S.REMOVE):
            await assert_refused(agent.report(task_id, state), InvalidArgument, "does not report")
        await assert_refused(
            foreign.report(task_id, S.FAILED), Forbidden, "is not assigned to node"
        )
        await assert_refused(
            agent.report(task_id, S.FAILED, "no-session"), NotFound, "register again"
        )
        await assert_refused(
            foreign.report(task_id, S.FAILED, agent.session_id), NotFound, "register again"
        )
        await agent.report("nosuchtask", S.RUNNING)
        assert cluster.get(f"/tasks/{task_id}")["Status"]["State"] == "assigned"

        await agent.report(task_id, S.RUNNING)
        for earlier in (S.ACCEPTED, S.PREPARING, S.STARTING):
            await agent.report(task_id, earlier)

        stored = cluster.get(f"/tasks/{task_id}")
        assert (stored["Status"]["State"], stored["DesiredState"]) == ("running", "running")
        assert stored["Status"]["Timestamp"] < "2100", "the manager ignores the node's clock"
        assert cluster.request("GET", "/services").status == 200
        cluster.request("DELETE", f"/services/{created.json()['ID']}")
