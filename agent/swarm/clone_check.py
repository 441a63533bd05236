"""Hold a node back after a boot, while its machine may be a clone.

The leader checks each machine at its registration, which is too late in two cases. A manager must
start before there is a leader. And a machine that lacks the node's fixed address could take the
place of an original that is off, although no other node can reach it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, Never

from agent.host.core.addresses import split_host_port
from agent.link.machine_check import MachineCheck
from agent.link.messages import SessionRequest, request_to_wire
from agent.swarm.core.address_change import (
    describe_lost_address,
    list_former_addresses,
    list_lost_addresses,
    list_other_managers,
)
from agent.swarm.core.faults import is_only_manager
from agent.swarm.core.node_state import SavedNodeState
from agent.swarm.node_env import NodeEnv
from protos.skep.v1.dispatcher_pb2 import CheckMachineRequest, MachineState
from skep.api.errors import SkepError, Unavailable
from skep.api.swarm_errors import (
    CLONE_REPORT_INTERVAL_S,
    CloneRefused,
    InvalidUnlockKey,
    MachineUndecided,
)
from skep.api.types.nodes import NodeDescription, NodeRole

_RETRY_S: Final = 1.0


class CloneCheck:
    """Asks the managers whether this machine is the node. `is_due` holds the node back.

    on_error:  is told why the node waits, or that it is refused.
    """

    def __init__(
        self,
        env: NodeEnv,
        get_state: Callable[[], SavedNodeState],
        on_error: Callable[[SkepError], None],
    ) -> None:
        self._env = env
        self._get_state = get_state
        self._on_error = on_error
        self.is_due = False

    async def wait(self) -> None:
        """Wait until the node may start, unless its key is locked. Errors: CloneRefused."""
        while self.is_due and self._env.certificates.credentials:
            lost_address = await self._find_lost_address()
            try:
                if lost_address or self._env.certificates.role is NodeRole.MANAGER:
                    await self.ask(MachineState.MACHINE_STATE_STARTING)
                obstacle: SkepError | None = lost_address
            except CloneRefused as error:
                self._on_error(error)  # this ends the node, whichever task has asked
                raise
            except MachineUndecided as error:
                obstacle = error
            if obstacle is None:
                self.is_due = False
            else:
                self._on_error(obstacle)
                await self._env.clock.sleep(_RETRY_S)

    async def wait_before_unlock(self, unlock_key: str) -> None:
        """Keep a clone's manager locked. Errors: CloneRefused, Unavailable."""
        if not self.is_due:
            return
        with suppress(InvalidUnlockKey):  # the manager refuses a wrong key
            await self._env.certificates.unlock(unlock_key)
        if lost_address := await self._find_lost_address():  # the command must not wait for it
            raise lost_address
        await self.wait()

    async def watch(self, wait_until_leading_alone: Callable[[], Awaitable[None]]) -> Never:
        """Look for a second copy of the only manager, about which no other manager could know."""
        while True:
            await wait_until_leading_alone()
            try:
                await self.ask(MachineState.MACHINE_STATE_LEADING)
            except CloneRefused as error:
                self._on_error(error)
            await self._env.clock.sleep(CLONE_REPORT_INTERVAL_S)

    async def ask(self, machine_state: MachineState) -> None:
        """Ask the managers about this machine, unless its key is locked.

        Errors:  CloneRefused, MachineUndecided, Internal.
        """
        env, state = self._env, self._get_state()
        managers = list_other_managers(state)
        former = list_former_addresses(state, await env.list_addresses())
        if (credentials := env.certificates.credentials) is None or not (managers or former):
            return
        machine = request_to_wire(self.identify(await env.describe()))
        await MachineCheck(
            env.connector,
            env.clock,
            env.random,
            credentials,
            CheckMachineRequest(machine=machine, state=machine_state),
            is_own=lambda address: address == state.advertise and address not in former,
        ).run(managers, former)

    def identify(self, description: NodeDescription) -> SessionRequest:
        """Return a request with the facts that tell this machine from its copies."""
        env, advertise = self._env, self._get_state().advertise
        return SessionRequest(
            description=description,
            address=split_host_port(advertise, 0)[0],
            manager_address=advertise,
            boot_id=env.boot.id,
            uptime_s=env.clock.now_s() - env.boot.started_s,
        )

    async def _find_lost_address(self) -> Unavailable | None:
        """Return an error if the machine lacks an address. The only manager needs none to run."""
        state = self._get_state()
        lost = list_lost_addresses(state, await self._env.list_addresses())
        if not lost or is_only_manager(state, self._env.certificates.role):
            return None
        path = str(self._env.file.directory / "node.json")
        return Unavailable(describe_lost_address(state, lost[0], path).message)
