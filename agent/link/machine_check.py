"""Ask the managers, without a session, whether this machine is the node that its disk says."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final

import structlog

from agent.link.connection import Connector
from agent.link.link import Link
from protos import calls
from protos.skep.v1.dispatcher_pb2 import CheckMachineRequest, CheckMachineResponse
from skep.api.errors import SkepError
from skep.api.swarm_errors import CloneRefused, MachineUndecided
from skep.pki.channels import Credentials
from skep.process.backoff import RandomSource
from skep.process.clock import Clock
from skep.process.tasks import cancel

log = structlog.get_logger(__name__)

_PORT_TIMEOUT_S: Final = 1.5  # allows for one lost packet


@dataclass(frozen=True, slots=True)
class MachineCheck:
    """One question to several managers at once.

    is_own:  returns whether an address leads to this machine.
    """

    connector: Connector
    clock: Clock
    random: RandomSource
    credentials: Credentials
    request: CheckMachineRequest
    is_own: Callable[[str], bool]

    async def run(self, managers: Iterable[str], former_addresses: Collection[str]) -> None:
        """Return once the leader has no objection, or no manager that answers has one.

        A follower's answer ends the wait for the other managers, but not for a former address.
        Errors:  CloneRefused, MachineUndecided.
        """
        tasks: dict[str, asyncio.Task[CheckMachineResponse | None]] = {}
        awaited = [*managers, *former_addresses]
        try:
            while True:
                for address in awaited:
                    if address not in tasks and not self.is_own(address):
                        tasks[address] = asyncio.create_task(self._ask(address))
                answers = [a for task in tasks.values() if task.done() and (a := task.result())]
                if any(answer.is_final for answer in answers):
                    return
                if answers:
                    awaited = [*former_addresses, *(x for a in answers for x in a.addresses)]
                if any(address not in tasks and not self.is_own(address) for address in awaited):
                    continue
                if not (pending := [t for a, t in tasks.items() if a in awaited and not t.done()]):
                    return
                await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel(*tasks.values())

    async def _ask(self, address: str) -> CheckMachineResponse | None:
        try:
            async with asyncio.timeout(_PORT_TIMEOUT_S):
                await self.connector.check_port(address)
            await self.connector.prepare_remote()
            connection = self.connector.connect(address, self.credentials)
            try:
                link = Link(connection, self.clock, self.random)
                return await link.call(calls.CHECK_MACHINE, self.request)
            finally:
                await connection.close()
        except (CloneRefused, MachineUndecided):
            raise
        except (SkepError, TimeoutError) as error:
            log.debug("swarm.machine_not_checked", manager=address, error=str(error))
            return None
