"""A swarm of simulated machines, and the user's client of its API."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

import msgspec

from agent.swarm.init import init
from agent.swarm.join import join
from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from skep.api.types.monitoring.overview import Overview
from skep.api.types.swarm import SwarmInitRequest, SwarmJoinRequest
from tests.sim.cluster.engine import Container
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.scheduler import Process
from tests.sim.cluster.world import World, wait_until

_LISTEN = "0.0.0.0:2377"
_CLIENT_TIMEOUT_S = 60.0
_REPETITIONS = 120


class ApiError(Exception):
    """A request has failed. With a status of 0, it got no answer."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status} {message}")
        self.status = status

    @property
    def is_refusal(self) -> bool:
        """Whether the request has certainly had no effect."""
        return 400 <= self.status < 500


async def run_in(process: Process, coroutine: Coroutine) -> Any:
    """Run a coroutine in another process, and return its result. Errors: ApiError if it dies."""
    is_over = asyncio.Event()
    task = process.create_task(coroutine)
    task.add_done_callback(lambda _: is_over.set())
    process.on_exit.append(is_over.set)
    try:
        async with asyncio.timeout(_CLIENT_TIMEOUT_S):
            await is_over.wait()
    except TimeoutError:
        raise ApiError(0, f"{process} does not answer") from None
    finally:
        process.call_soon(task.cancel)
        if process.is_alive:
            process.on_exit.remove(is_over.set)
    if not task.done():
        raise ApiError(0, f"{process} has died")
    return task.result()


class Cluster:
    """The managers are `m1`, `m2` and so on, and the workers `w1`, `w2` and so on."""

    def __init__(self, world: World, managers: int = 3, workers: int = 3) -> None:
        self.world = world
        names = [f"m{n + 1}" for n in range(managers)] + [f"w{n + 1}" for n in range(workers)]
        self.machines = [Machine(world, name, f"192.0.2.{n}") for n, name in enumerate(names, 1)]

    def __getitem__(self, name: str) -> Machine:
        return next(machine for machine in self.machines if machine.name == name)

    async def start(self, spec: dict | None = None) -> Cluster:
        """Create the swarm on the first machine, and join the others."""
        await asyncio.sleep(2)
        first, *others = self.machines
        request = msgspec.convert({"ListenAddr": _LISTEN, "Spec": spec or {}}, SwarmInitRequest)
        await run_in(first.daemon.process, init(first.daemon.env, request))
        tokens = (await self.request("GET", "/swarm"))["JoinTokens"]
        for machine in others:
            token = tokens["Manager" if machine.name.startswith("m") else "Worker"]
            request = SwarmJoinRequest(
                ListenAddr=_LISTEN, RemoteAddrs=[f"{first.address}:2377"], JoinToken=token
            )
            await run_in(machine.daemon.process, join(machine.daemon.env, request))
        assert await wait_until(lambda: self.count_voters() == len(self.list_managers()), 30)
        return self

    def list_managers(self) -> list[Machine]:
        """Return the machines whose manager serves its API."""
        return [m for m in self.machines if m.manager is not None and m.manager.is_serving]

    @property
    def leader(self) -> Machine | None:
        """The machine whose manager leads in the newest term."""
        leaders = [m for m in self.list_managers() if m.manager.components.consensus.is_leader]
        return max(leaders, key=lambda m: self._get_raft(m).hard_state.term, default=None)

    def count_voters(self) -> int:
        """Return the number of managers with a vote; 0 without a leader."""
        return len(self._get_raft(self.leader).conf.voters) if self.leader else 0

    def list_running(self, service: str = "") -> list[tuple[Machine, Container]]:
        """Return the running containers of a service, or of all services."""
        return [
            (machine, container)
            for machine in self.machines
            for container in machine.engine.list_running()
            if service in ("", container.service)
        ]

    async def request(
        self, method: str, target: str, body: object = None, via: Machine | None = None
    ) -> Any:
        """Send a request, by default to a random manager; return its JSON. Errors: ApiError."""
        managers = [machine for machine in self.list_managers() if via in (None, machine)]
        if not managers:
            raise ApiError(0, "no manager serves")
        manager = self.world.random.choice(managers).manager
        path, _, query = target.partition("?")
        content = b"" if body is None else msgspec.json.encode(body)
        headers = ((b"content-type", b"application/json"),)
        request = ApiRequest(method, path, query.encode(), headers, content)
        if method != "GET":
            self.world.trace.add("user", f"{method} {path}", f"via {manager.process}")
        response = await run_in(manager.process, serve_local(manager.app, request))
        if response.status >= 400:
            raise ApiError(response.status, response.body.decode())
        return msgspec.json.decode(response.body) if response.body else None

    async def repeat(self, method: str, target: str, body: object = None) -> Any:
        """Send a request until a manager carries it out, or refuses it. Errors: ApiError."""
        for _ in range(_REPETITIONS):
            try:
                return await self.request(method, target, body)
            except ApiError as error:
                if error.is_refusal:
                    raise
            await asyncio.sleep(1)
        return await self.request(method, target, body)

    async def read_overview(self, via: Machine | None = None) -> Overview:
        """Return the findings of `skep status`."""
        return msgspec.convert(await self.request("GET", "/cluster/overview", via=via), Overview)

    async def read_node_state(self, machine: Machine) -> str:
        """Return a node's state, such as `ready`, as the leader reports it."""
        node = await self.request("GET", f"/nodes/{machine.name}", via=self.leader)
        return node["Status"]["State"]

    async def update_node(self, machine: Machine, **fields: object) -> None:
        """Change fields of a node's spec, as `docker node update` does."""
        node = await self.request("GET", f"/nodes/{machine.name}")
        target = f"/nodes/{node['ID']}/update?version={node['Version']['Index']}"
        await self.request("POST", target, node["Spec"] | fields)

    @staticmethod
    def _get_raft(machine: Machine):
        return machine.manager.components.consensus.status().raft
