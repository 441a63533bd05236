"""A real manager, on its production wiring, as a simulated child process of the daemon."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from typing import TYPE_CHECKING

from agent.swarm.ports.manager import ManagerArguments, ManagerExit, ManagerFailed, ManagerReady
from manager.access.source import ManagerAccess
from manager.adapters import ManagerAdapters
from manager.lifecycle.components import ManagerComponents, RemovedFromCluster
from manager.raft.storage.keys import Keys
from manager.startup.options import ManagerOptions, parse_init_config
from manager.state.directory import StateDirectory
from manager.wiring import open_manager
from skep.api.errors import SkepError
from skep.api.swarm_errors import DamagedState
from skep.process.manager_exit import EXIT_CODE_REMOVED
from skep.process.notifier import Notifier
from skep.process.tasks import unwrap_group
from tests.sim.cluster.supervisor import FaultySupervisor

if TYPE_CHECKING:
    from tests.sim.cluster.machine import Machine

_IMPORT_S = 1.0
# From the end of the manager's work to the end of its process.
_EXIT_S = 0.3
_STOP_GRACE_S = 10.0


class SimulatedManager:
    """Implements `ManagerProcess`. `app` is None until the manager serves its API."""

    def __init__(self, machine: Machine, arguments: ManagerArguments) -> None:
        self.process = machine.start_process("manager")
        self.components: ManagerComponents | None = None
        self.app = None
        self._machine = machine
        self._stop = asyncio.Event()
        self._changed = Notifier()
        self._exit = ManagerExit(-9)
        self.process.on_exit.append(self._changed.notify)
        self.process.create_task(self._main(arguments))

    @property
    def is_serving(self) -> bool:
        return self.process.is_alive and self.app is not None

    def terminate(self) -> None:
        """Act as SIGTERM does."""
        self.process.call_soon(self._stop.set)

    async def wait_ready(self) -> ManagerReady:
        await self._changed.wait_for(lambda: self.app is not None or not self.process.is_alive)
        if self.app is None:
            raise ManagerFailed(
                self._exit.reason or "the manager was killed", is_damaged=self._exit.is_damaged
            )
        return ManagerReady(self.components.node_id, locked=False)

    async def follow_auto_unlock(self) -> AsyncIterator[str]:
        for error in ():
            yield error

    async def wait_exit(self) -> ManagerExit:
        await self._changed.wait_for(lambda: not self.process.is_alive)
        return self._exit

    async def stop(self) -> None:
        self.terminate()
        try:
            async with asyncio.timeout(_STOP_GRACE_S):
                await self.wait_exit()
        except TimeoutError:
            self.process.kill()

    async def _main(self, arguments: ManagerArguments) -> None:
        try:
            await asyncio.sleep(_IMPORT_S)
            await self._run(arguments)
            await asyncio.sleep(_EXIT_S)
            self._exit = ManagerExit(0)
        except Exception as error:
            cause = unwrap_group(error)
            if not isinstance(cause, SkepError):
                self.process.call_exception_handler({"message": "crashed", "exception": error})
            code = EXIT_CODE_REMOVED if isinstance(cause, RemovedFromCluster) else 1
            self._exit = ManagerExit(code, str(cause), isinstance(cause, DamagedState))
        self._machine.exit_process(self.process, self._exit.reason if self._exit.code == 1 else "")

    async def _run(self, arguments: ManagerArguments) -> None:
        machine, directory = self._machine, arguments.state_dir
        options = ManagerOptions(
            state_dir=directory,
            socket=machine.exec_root / "manager.sock",
            listen=arguments.listen,
            advertise=arguments.advertise,
            init=bool(arguments.init),
            join=arguments.join,
            force_new_cluster=arguments.force_new_cluster,
        )
        adapters = ManagerAdapters(
            clock=self.process,
            random=machine.random,
            log_files=machine.log_files,
            prepare_channels=machine.network.prepare_channels,
            serve_grpc=partial(machine.network.serve_grpc, machine.missing_releases),
            is_host_up=machine.network.is_host_up,
            create_supervisor=FaultySupervisor,
            has_threads=False,
        )
        state = StateDirectory(directory, Keys(directory, self.process.now_s), machine.log_files)
        assert not await state.is_locked(), "the simulation has no autolock"
        access = ManagerAccess.create(machine.data_root / "audit")
        init_config = parse_init_config(arguments.init)
        self.components = await open_manager(state, adapters, access, None, options, init_config)

        async def serve_api(app) -> None:
            state.commit()
            self.app = app
            self._changed.notify()

        await self.components.run(serve_api, self._stop)
