"""The root of the daemon's swarm part: its verbs, its gateway, and its status for the engine."""

from __future__ import annotations

import asyncio
import importlib
import os
from dataclasses import dataclass, replace
from pathlib import Path
from types import ModuleType

from fastapi import FastAPI

from agent.adapters.interfaces import list_interfaces, source_towards
from agent.adapters.manager_http import ManagerHttp
from agent.adapters.manager_process import ManagerProcesses
from agent.adapters.manager_shortcut import ManagerShortcut
from agent.adapters.node_file import DiskNodeFile
from agent.core.addresses import Machine
from agent.core.description import describe
from agent.core.node_state import NodeState
from agent.core.swarm_status import refusal
from agent.routes import manager_proxy
from agent.routes import networks as network_routes
from agent.routes import swarm as swarm_routes
from agent.routes.manager_proxy import GatewayEnv
from agent.routes.metrics import NodeMetrics
from agent.startup.config import DaemonConfig
from agent.swarm.env import Membership, SwarmEnv
from agent.swarm.info import SwarmView
from agent.swarm.networks import NodeNetworks
from agent.swarm.node import Node
from api.http.listeners import Access, Listener, listen
from api.http.server import ApiServer
from api.types.nodes import NodeDescription
from engine.images.credentials import credentials
from engine.images.distribution import distribution
from engine.ports.cluster import NoCluster
from engine.system.info import info
from engine.wiring import Engine
from process.clock import SystemClock


@dataclass(frozen=True, slots=True)
class SwarmPart:
    """The parts that exist before the engine."""

    config: DaemonConfig
    membership: Membership
    socket: Path
    manager: ManagerHttp

    @property
    def view(self) -> SwarmView:
        """The engine's view of the swarm."""
        return SwarmView(self.membership, self.manager)

    async def end(self, *, are_tasks_left_running: bool) -> None:
        """Stop node and manager; the files stay."""
        if self.membership.node is not None:
            if are_tasks_left_running:
                await self.membership.node.pause()
            await self.membership.node.stop()
        self.manager.close()


def prepare(config: DaemonConfig) -> SwarmPart:
    """Return the swarm part of a daemon that is in no swarm yet."""
    socket = config.settings.exec_root / "manager.sock"
    return SwarmPart(config, Membership(), socket, ManagerHttp(socket))


def shortcut(part: SwarmPart) -> ManagerShortcut:
    """Return the shortcut for requests that only the manager serves."""
    return ManagerShortcut(
        part.manager, lambda: refusal(part.membership.standing) is None, manager_proxy.PLAIN
    )


def install_networks(part: SwarmPart, app: FastAPI, engine: Engine) -> None:
    """Add the routes of networks, of node and cluster, before the engine's."""
    networks = engine.containers.networks
    app.state.node_networks = NodeNetworks(
        networks,
        engine.overlay,
        lambda: part.membership.standing,
        part.membership.known,
        part.manager,
    )
    app.include_router(network_routes.router)


def install(part: SwarmPart, app: FastAPI, engine: Engine) -> SwarmEnv:
    """Add the swarm's routes to the application; return the environment of their verbs."""
    settings = part.config.settings
    file = DiskNodeFile(settings.data_root / "swarm")
    launcher = ManagerProcesses(part.socket, part.config.log_level, part.config.log_format)
    clock = SystemClock()

    async def machine() -> Machine:
        networks = engine.containers.networks.store.all()
        subnets = [each.subnet for network in networks for each in network.subnets]
        return Machine(await list_interfaces(), subnets, part.config.default_advertise)

    async def describe_node() -> NodeDescription:
        system = replace(engine.system, cluster=NoCluster())
        return describe(await info(system), system.version)

    async def new_node(state: NodeState) -> Node:
        root = await asyncio.to_thread(_node_root)
        node: Node = root.new_node(
            state,
            file=file,
            launcher=launcher,
            manager=part.manager,
            clock=clock,
            describe=describe_node,
            engine=engine,
        )
        return node

    async def find_digest(image: str, auth: str) -> str:
        found = await distribution(engine.containers.images, image, credentials(auth))
        return found.descriptor.digest

    async def remove_tasks(node_id: str) -> None:
        root = await asyncio.to_thread(_node_root)
        await root.remove_tasks(engine, node_id)

    env = SwarmEnv(
        membership=part.membership,
        file=file,
        manager=part.manager,
        clock=clock,
        machine=machine,
        source_towards=source_towards,
        describe=describe_node,
        new_node=new_node,
        remove_tasks=remove_tasks,
    )
    app.state.swarm_env = env
    app.state.gateway_env = GatewayEnv(
        lambda: part.membership.standing, part.membership.known, part.manager, find_digest
    )
    app.include_router(swarm_routes.router)
    app.include_router(manager_proxy.router)
    return env


def metrics_listeners(config: DaemonConfig) -> list[Listener]:
    """Return the sockets for the configured metrics addresses.

    They have no TLS, since metrics are not secret. Errors: CannotListen.
    """
    address = config.metrics_address
    return [] if address is None else listen([address], Access(allow_plain_tcp=True))


def metrics_server(part: SwarmPart, engine: Engine, listeners: list[Listener]) -> ApiServer:
    """Return the server of metrics."""
    root = part.config.settings.data_root
    app = NodeMetrics(root, engine.system.counts, part.membership, part.manager)
    return ApiServer(app, listeners, [])


def _node_root() -> ModuleType:
    """Import and return the module with a node's adapters; the first import takes 0.25 s."""
    # gRPC would otherwise prepare for every child process that the daemon starts.
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "false")
    return importlib.import_module("agent.node_wiring")
