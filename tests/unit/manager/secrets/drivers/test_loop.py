"""Secrets from a real plugin process, with the leader's loops and simulated agents."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.driver_values import DriverValues
from manager.secrets.drivers.loop import DriverLoop
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.remove import remove_service
from skep.api.access.principal import SYSTEM
from skep.api.plugins.discovery import PluginDirectories
from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.objects import Driver
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.stateful.specs import with_container
from tests.support.secret_plugin import VALUE_PREFIX, SecretPlugin, run_plugin
from tests.unit.manager.orchestrator.core.world import replicas, spec


@dataclass
class Harness:
    """A cluster, and a plugin `k` in `directory`."""

    cluster: ServiceCluster
    plugin: SecretPlugin
    directory: Path

    @asynccontextmanager
    async def run_loop(self) -> AsyncIterator[None]:
        cluster, directories = self.cluster, PluginDirectories(self.directory, ())
        loop = DriverLoop(cluster.store, cluster.clock, cluster.dispatch, directories)
        task = asyncio.create_task(loop.run())
        try:
            yield
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    async def build_spec(self, name: str, count: int, mode: str = "") -> ServiceSpec:
        """Create a secret, and return the spec of a service that uses it."""
        secret = SecretSpec(Name=name, Labels={"a": "1"}, Driver=Driver("k", {"mode": mode}))
        secret_id = (await create_object(self.cluster.cluster.env, SECRET, secret)).ID
        reference = SecretReference(
            File=FileTarget(Name="key"), SecretID=secret_id, SecretName=name
        )
        return with_container(replace(spec(replicas(count)), Name=name), Secrets=[reference])

    async def create(self, name: str, count: int, mode: str = "") -> str:
        return await self.cluster.create(await self.build_spec(name, count, mode))

    async def wait_running(self, service_id: str, count: int) -> None:
        await self.cluster.settle(lambda: len(self.cluster.running(service_id)) == count)

    def list_values(self, service_id: str) -> list[bytes]:
        """Return the value that the node of each running task has for it."""
        values = []
        for task in self.cluster.running(service_id):
            assigned = self.cluster.agents[task.node_id].assigned
            (reference,) = assigned[AssignedTask, task.id].Spec.ContainerSpec.Secrets
            values.append(assigned[AssignedSecret, reference.SecretID].Data)
        return values

    def list_errors(self, service_id: str) -> list[str]:
        return [task.status.Err for task in self.cluster.tasks(service_id) if task.status.Err]


@pytest.fixture
async def idle(tmp_path: Path) -> AsyncIterator[Harness]:
    """Provide a cluster whose driver loop does not run yet."""
    with run_plugin(tmp_path / "k.sock", tmp_path / "journal") as plugin:
        async with service_cluster() as cluster:
            for agent in cluster.agents.values():
                await cluster.settle(lambda agent=agent: bool(agent.changes))
            yield Harness(cluster, plugin, tmp_path)


@pytest.fixture
async def harness(idle: Harness) -> AsyncIterator[Harness]:
    async with idle.run_loop():
        yield idle


async def test_request_describes_the_secret_and_the_task(harness: Harness) -> None:
    port = PortConfig(Protocol="udp", TargetPort=53, PublishedPort=5353, PublishMode="host")
    web = with_container(await harness.build_spec("web", 1), Hostname="www", Image="app:1")
    web = replace(
        web, Labels={"tier": "front"}, EndpointSpec=EndpointSpec(Mode="dnsrr", Ports=[port])
    )
    service_id = await harness.cluster.create(web)
    await harness.wait_running(service_id, 1)

    (task,) = harness.cluster.tasks(service_id)
    assert harness.plugin.requests == [
        {
            "SecretName": "web",
            "SecretLabels": {"a": "1", "mode": ""},
            "ServiceID": service_id,
            "ServiceName": "web",
            "ServiceHostname": "www",
            "ServiceLabels": {"tier": "front"},
            "ServiceEndpointSpec": {
                "Mode": 1,
                "Ports": [
                    {"Protocol": 1, "TargetPort": 53, "PublishedPort": 5353, "PublishMode": 1}
                ],
            },
            "TaskID": task.id,
            "TaskName": f"web.1.{task.id}",
            "TaskImage": "app:1",
            "NodeID": task.node_id,
        }
    ]


@pytest.mark.parametrize(("mode", "expected"), [("", 2), ("once", 6)])
async def test_value_is_shared_on_a_node_unless_the_plugin_forbids_it(
    harness: Harness, mode: str, expected: int
) -> None:
    web = await harness.build_spec("web", 4, mode)
    service_id = await harness.cluster.create(web)
    await harness.wait_running(service_id, 4)
    await harness.cluster.change(service_id, replace(web, Mode=replicas(6)))
    await harness.wait_running(service_id, 6)

    assert len(set(harness.list_values(service_id))) == len(harness.plugin.requests) == expected
    assert [secret.spec.Data for secret in harness.cluster.store.view().secrets] == [b""]


async def test_values_are_dropped_with_their_tasks(harness: Harness) -> None:
    cluster, service_id = harness.cluster, await harness.create("web", 2)
    await harness.wait_running(service_id, 2)

    await remove_service(cluster.cluster.env, service_id)

    await cluster.settle(lambda: not cluster.dispatch.driver_values.scopes)
    await cluster.settle(lambda: not any(agent.assigned for agent in cluster.agents.values()))


@pytest.mark.parametrize(
    ("mode", "reason"),
    [
        ("refuse", "access denied (request 1)"),
        ("empty", "the value must be larger than 0 and less than 512000 bytes"),
        ("huge", "the response is larger than 1048576 bytes"),
        ("not-base64", "the response to SecretProvider.GetSecret is not the protocol's JSON"),
        ("status", "the plugin answered SecretProvider.GetSecret with status 502"),
    ],
)
async def test_error_is_stored_once_and_the_task_is_not_sent(
    harness: Harness, mode: str, reason: str
) -> None:
    cluster, service_id = harness.cluster, await harness.create("web", 1, mode)
    await cluster.settle(lambda: bool(harness.list_errors(service_id)))
    (task,) = cluster.tasks(service_id)

    await cluster.settle(lambda: len(harness.plugin.requests) >= 3)

    assert (task.status.State, task.status.Err) == (
        TaskState.ASSIGNED,
        f"secret web: driver k: {reason}",
    )
    assert cluster.tasks(service_id) == [task]
    assert not any(agent.tasks() for agent in cluster.agents.values())


async def test_hanging_or_refused_calls_delay_only_their_own_tasks(harness: Harness) -> None:
    stuck_id = await harness.create("stuck", 2, "hang")
    await harness.cluster.settle(lambda: len(harness.plugin.requests) == 2)

    await harness.wait_running(await harness.create("web", 4, "refuse-slot-1"), 3)
    await remove_service(harness.cluster.cluster.env, stuck_id)

    await harness.cluster.settle(lambda: not harness.cluster.tasks(stuck_id))


async def test_new_task_waits_for_a_dead_plugin_and_starts_when_it_is_back(
    harness: Harness,
) -> None:
    cluster, web = harness.cluster, await harness.build_spec("web", 1, "once")
    service_id = await cluster.create(web)
    await harness.wait_running(service_id, 1)
    harness.plugin.kill()
    await cluster.change(service_id, replace(web, Mode=replicas(2)))
    await cluster.settle(lambda: bool(harness.list_errors(service_id)))

    assert harness.list_errors(service_id) == [
        "secret web: driver k: cannot reach the plugin: connection refused"
    ]
    assert len(cluster.running(service_id)) == 1

    harness.plugin.start()
    await harness.wait_running(service_id, 2)
    assert harness.list_errors(service_id) == []


async def test_rotation_asks_the_plugin_again(harness: Harness) -> None:
    cluster, service_id = harness.cluster, await harness.create("web", 1)
    await harness.wait_running(service_id, 1)

    await rotate_secret_or_config(cluster.cluster.env, SECRET, "web", None, SYSTEM)

    await cluster.settle(lambda: harness.list_values(service_id) == [f"{VALUE_PREFIX}-2".encode()])


async def test_new_leader_sends_running_tasks_without_asking_again(idle: Harness) -> None:
    cluster = idle.cluster
    async with idle.run_loop():
        service_id = await idle.create("web", 2, "once")
        await idle.wait_running(service_id, 2)

    cluster.dispatch.driver_values = DriverValues()
    async with idle.run_loop():
        for agent in cluster.agents.values():
            await agent.disconnect()
            agent.changes.clear()
            await agent.connect()
            await cluster.settle(lambda agent=agent: bool(agent.changes))
        assert [len(agent.tasks()) for agent in cluster.agents.values()] == [1, 1]
        await idle.wait_running(await idle.create("other", 1), 1)

    assert [request["ServiceName"] for request in idle.plugin.requests] == ["web", "web", "other"]


async def test_reload_that_waits_for_the_plugin_shows_the_reason(harness: Harness) -> None:
    cluster, web = harness.cluster, await harness.build_spec("web", 1)
    service_id = await cluster.create(replace(web, Labels={"skep.secrets.change-mode": "none"}))
    await harness.wait_running(service_id, 1)
    (task,) = cluster.running(service_id)
    harness.plugin.kill()

    await rotate_secret_or_config(cluster.cluster.env, SECRET, "web", None, SYSTEM)
    await cluster.settle(lambda: bool(harness.list_errors(service_id)))

    assert harness.list_errors(service_id) == [
        "secret web: driver k: cannot reach the plugin: connection refused"
    ]
    harness.plugin.start()
    await cluster.settle(lambda: harness.list_values(service_id) == [f"{VALUE_PREFIX}-2".encode()])
    assert harness.list_errors(service_id) == []
    assert [running.id for running in cluster.running(service_id)] == [task.id]
