"""A stack with a declared database, whose clients need it and its password in order to start."""

from __future__ import annotations

import asyncio
from itertools import count

from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.engine import Container
from tests.sim.cluster.faults import kill_manager
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.world import wait_until

STACK, DATABASE, WEB, SECRET = "forum", "forum_db", "forum_web", "forum_password"
_REPOSITORY = b"RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=password\n"
_LABELS = {NAMESPACE_LABEL: STACK}
_TIMEOUT_S = 240  # less than a drain's deadline


def _build_service(name: str, replicas: int, container: dict, labels: dict) -> dict:
    secret = {"SecretName": SECRET, "File": {"Name": "password", "UID": "0", "GID": "0"}}
    container |= {"Secrets": [secret], "Healthcheck": {"Test": ["CMD", "true"]}}
    return {
        "Name": name,
        "Labels": _LABELS | labels,
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": container, "Networks": [{"Target": "forum_default"}]},
    }


def _build_stack(image: str, replicas: int, drain_order: str) -> dict:
    server = {
        "Image": "postgres:17",
        "Env": ["POSTGRES_PASSWORD_FILE=/run/secrets/password"],
        "Mounts": [{"Type": "volume", "Source": "forum_db", "Target": "/var/lib/postgresql/data"}],
    }
    backup = {"repository": "forum_backups", "on-deploy": "true", "trial": "off"}
    labels = {"skep.database": "postgres"} | {f"skep.backup.{k}": v for k, v in backup.items()}
    web_labels = {"skep.depends_on": f"{DATABASE}:healthy", "skep.drain.order": drain_order}
    return {
        "Name": STACK,
        "Services": [
            _build_service(DATABASE, 1, server, labels),
            _build_service(WEB, replicas, {"Image": image}, web_labels),
        ],
        "Networks": [{"Name": "forum_default", "Driver": "overlay", "Labels": _LABELS}],
        "ExternalSecrets": [SECRET],
    }


def _read_password(machine: Machine, container: Container) -> bytes:
    return b"".join(file.content for file in machine.task_files.placed[container.task_id])


class Forum:
    """The operator's commands. The leader may be killed during each."""

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        self._cluster = cluster
        self._oracle = oracle
        self._random = cluster.world.random
        self._replicas = len(cluster.machines) + 1  # so the database's node has a client
        self._drain_order = self._random.choice(("start-first", "stop-first"))
        self._releases = count(1)
        self._unusable_password: bytes | None = None
        oracle.on_start[WEB] = self._on_client_start

    async def run_episode(self) -> None:
        for name, value in ((SECRET, b"old"), ("forum_backups", _REPOSITORY)):
            await self._cluster.request("POST", "/secrets/create", {"Name": name, "Data": value})
        await self._deploy()
        await self._wait_deployed()
        for command in self._random.sample((self._drain, self._rotate, self._give_up_deploy), 3):
            await command()
            if not await wait_until(self._is_working, _TIMEOUT_S):
                self._oracle.report(Rule.CONVERGES, f"the forum is down after {command.__name__}")

    async def _drain(self) -> None:
        cluster = self._cluster
        ((home, server),) = cluster.list_running(DATABASE)
        self._oracle.drained.append(home)
        await cluster.request("POST", f"/nodes/{home.node.node_id}/drain", {})
        await self._disturb()
        has_stopped = await wait_until(lambda: not server.is_running, _TIMEOUT_S)
        moved = [c for m, c in cluster.list_running(WEB) if m is not home and c.is_healthy]
        if not has_stopped or len(moved) < self._replicas:
            self._oracle.report(Rule.CLIENTS_LEAVE_FIRST, f"these clients have left: {moved}")
        await cluster.update_node(home, Availability="active")
        self._oracle.end_drain(home)

    async def _rotate(self) -> None:
        """Rotate the password, perhaps to a value with which no client can start."""
        cluster, path = self._cluster, f"/secrets/{SECRET}"
        self._unusable_password = self._random.choice((None, b"new"))
        await cluster.request("POST", f"{path}/rotate", {"Data": b"new"})
        await self._disturb()
        for _ in range(_TIMEOUT_S):
            services = (await cluster.request("GET", f"{path}/rotation"))["Services"]
            if all(service["State"] != "updating" for service in services):
                break
            await asyncio.sleep(1)
        is_named = any(service.get("IsLockedOut") for service in services)
        if is_named == self._is_working():
            self._oracle.report(Rule.LOCKOUT_IS_NAMED, f"the rotation ends with {services}")
        if is_named:
            await cluster.request("POST", f"{path}/rollback", {})

    async def _give_up_deploy(self) -> None:
        """Roll a deploy back while its backup hangs."""
        storage = self._cluster.world.storage
        storage.has_hanging_backups = True
        await self._deploy()
        assert await wait_until(lambda: storage.hanging_count, _TIMEOUT_S), "no backup starts"
        await self._disturb()
        await self._cluster.request("POST", f"/stacks/{STACK}/rollback", {})
        await self._wait_deployed()
        await asyncio.sleep(10)
        if storage.hanging_count:
            self._oracle.report(Rule.BACKUP_ENDS_WITH_DEPLOY, "it runs after the rollback")
        storage.has_hanging_backups = False

    async def _deploy(self) -> None:
        spec = _build_stack(f"forum:{next(self._releases)}", self._replicas, self._drain_order)
        body = {"Spec": spec, "Defaults": "0.5.0"}
        await self._cluster.request("POST", f"/stacks/{STACK}/deploy", body)

    async def _wait_deployed(self) -> None:
        for _ in range(_TIMEOUT_S):
            revision = (await self._cluster.request("GET", f"/stacks/{STACK}"))["Revision"]
            if DeployState(revision["State"]).is_final:
                return
            await asyncio.sleep(1)
        self._oracle.report(Rule.CONVERGES, f"the deploy does not end: {revision}")

    async def _disturb(self) -> None:
        if self._random.random() < 0.3:
            await asyncio.sleep(self._random.uniform(0, 5))
            await kill_manager(self._cluster, self._cluster.leader, 0)
            await asyncio.sleep(15)

    def _is_working(self) -> bool:
        running = self._cluster.list_running(DATABASE) + self._cluster.list_running(WEB)
        return (
            len(running) == 1 + self._replicas
            and all(container.is_healthy for _, container in running)
            and len({_read_password(*placed) for placed in running}) == 1
        )

    def _on_client_start(self, machine: Machine, container: Container) -> None:
        accepted = {_read_password(*placed) for placed in self._cluster.list_running(DATABASE)}
        if _read_password(machine, container) not in accepted - {self._unusable_password}:
            self._cluster.world.kernel.call_later(1, machine.engine.end, container, 1)
