"""A daemon without its API: the real swarm node and its operations, on a simulated machine."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Address
from typing import TYPE_CHECKING

from agent.access.replica import AccessReplica
from agent.feature import DaemonContext, NodeContext
from agent.hooks import Hooks
from agent.host.core.addresses import HostInterfaces, Interface
from agent.swarm.adapters.boot_file import load_boot
from agent.swarm.adapters.certificate_files import DiskCertificates
from agent.swarm.adapters.node_file import DiskNodeFile
from agent.swarm.certificates import NodeCertificates
from agent.swarm.clones import follow_refusals
from agent.swarm.core.description import build_node_description
from agent.swarm.core.node_state import SavedNodeState
from agent.swarm.env import SwarmEnv, SwarmMembership
from agent.swarm.node import SwarmNode
from agent.swarm.node_env import NodeEnv
from agent.swarm.ports.certificates import SourceAddress
from agent.swarm.resume import resume
from agent.swarm_wiring import LOOP_BACKOFF
from skep.api.errors import SkepError
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.nodes import NodeDescription
from skep.process.tasks import wait_first, wait_forever
from skep.process.version import installed_version
from tests.sim.cluster.disk import OnDisk
from tests.sim.cluster.features import create_hooks
from tests.sim.cluster.rpc import NoRelays, SimulatedCaClient, SimulatedConnector
from tests.sim.cluster.supervisor import FaultySupervisor, InjectedError
from tests.unit.agent.api_port.harness import create_port

if TYPE_CHECKING:
    from tests.sim.cluster.machine import Machine

_IMPORT_S = 1.0
_NODE_WRITES = ("save", "save_mark", "save_refusal")
_CERTIFICATE_WRITES = ("replace", "replace_roots", "change_passphrase")


def _answer(value):
    """Return an async function that returns a value."""
    return lambda *_arguments: asyncio.sleep(0, result=value)


class SimulatedDaemon:
    """One run of a machine's daemon. `env` is the environment of init, join and leave."""

    def __init__(self, machine: Machine) -> None:
        self.process = process = machine.start_process("daemon")
        self._vital_fault = asyncio.Event()
        self.supervisor = FaultySupervisor(process, machine.random.random, LOOP_BACKOFF)
        self.membership = SwarmMembership()
        self.access = AccessReplica()
        self._machine = machine
        self._stop = asyncio.Event()
        self._has_live_restore = True
        port = create_port(machine.data_root / "api-port.json", process)
        self._context = DaemonContext(
            None, None, process, machine.random.random, self.membership, self.access, port
        )
        address = machine.address
        self.env = SwarmEnv(
            membership=self.membership,
            file=OnDisk(DiskNodeFile(machine.data_root / "swarm"), machine.disk, _NODE_WRITES),
            manager=None,
            clock=process,
            host_interfaces=_answer(HostInterfaces([Interface("eth0", (IPv4Address(address),))])),
            find_source_address=_answer(address),
            find_connected_source=_answer(address),
            ask_source_address=_answer(SourceAddress(address)),
            list_addresses=_answer(frozenset({address})),
            list_link_names=_answer(frozenset({"eth0"})),
            host_networks=_answer(HostNetworks()),
            describe=self._describe,
            new_node=self._create_node,
            remove_tasks=_answer(None),
            stop_serving=self._stop_serving,
            disown_copies=_answer(None),
            delete_kept_logs=_answer(None),
        )
        process.create_task(self._main())

    def terminate(self, *, has_live_restore: bool = True) -> None:
        """Act as SIGTERM does."""
        self._has_live_restore = has_live_restore
        self.process.call_soon(self._stop.set)

    def fail_vital_loop(self) -> None:
        """Raise an error in a loop without which the node cannot go on."""
        self.process.call_soon(self._vital_fault.set)

    async def _run_faulty_loop(self) -> None:
        await self._vital_fault.wait()
        raise InjectedError

    async def _main(self) -> None:
        """Follow `agent/daemon.py`."""
        try:
            await asyncio.sleep(_IMPORT_S)
            await self._machine.disk.read()
        except SkepError as error:
            self._machine.exit_process(self.process, error.message)
            return
        await resume(self.env)
        self.process.create_task(follow_refusals(self.env))
        failure = await wait_first(self._stop.wait(), self.membership.wait_for_failure())
        if (node := self.membership.node) is not None:
            if not self._has_live_restore:
                await node.prepare_shutdown()
            await node.pause(stops_tasks=not self._has_live_restore)
            await node.stop()
        for container in () if self._has_live_restore else self._machine.engine.list_running():
            self._machine.engine.end(container, 143)
        self._machine.exit_process(self.process, "" if failure is True else failure.message)

    async def _stop_serving(self) -> None:
        for container in self._machine.engine.list_running():
            self._machine.engine.end(container, 137)

    async def _describe(self) -> NodeDescription:
        return build_node_description(self._machine.describe(), installed_version())

    async def _create_node(self, state: SavedNodeState) -> SwarmNode:
        machine, env, random = self._machine, self.env, self._context.random
        files = OnDisk(DiskCertificates(env.file.directory), machine.disk, _CERTIFICATE_WRITES)
        ca = SimulatedCaClient(machine.network)
        node_env = NodeEnv(
            file=env.file,
            certificates=NodeCertificates(files, ca, _answer(""), self.process, random),
            launcher=machine,
            connector=SimulatedConnector(machine.network),
            relays=NoRelays(),
            clock=self.process,
            random=random,
            describe=env.describe,
            host_networks=env.host_networks,
            supervisor=self.supervisor,
            follow_events=wait_forever,
            on_failure=self.membership.record_failure,
            on_refusal=self.membership.record_refusal,
            boot=load_boot(machine.exec_root, self.process.now_s()),
            list_addresses=env.list_addresses,
        )
        node = SwarmNode(node_env, state)
        context = NodeContext(self._context, node)
        faulty = Hooks(vital_loop=self._run_faulty_loop)
        node.set_features([*create_hooks(context, machine), faulty], context)
        return node
