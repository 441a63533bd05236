"""One run of the simulation: its seed, time, network and trace."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path
from random import Random

from skep.process.tasks import wait_first
from tests.sim.cluster.data_steps import Storage
from tests.sim.cluster.network import Network
from tests.sim.cluster.replication import SimulatedGroups
from tests.sim.cluster.scheduler import Process, Scheduler
from tests.sim.cluster.system import simulate_system
from tests.sim.cluster.trace import Trace

_EPOCH_NS = 1_800_000_000 * 10**9
_SHOWN_STEPS = 60


class Violation(AssertionError):
    """The cluster has broken a rule. `rule` is its name."""

    def __init__(self, rule: str, details: str) -> None:
        super().__init__(f"{rule}: {details}")
        self.rule = rule


class World:
    """`kernel` runs the timers of sockets and containers, and never fails."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.random = Random(seed)
        self.skipped_ns = 0  # the months for which machines were off
        self.scheduler = Scheduler(self._report_bug)
        self.trace = Trace(self.scheduler, self._report_bug)
        self.kernel = Process(self.scheduler, "kernel", self.now_ns)
        self.network = Network(self.kernel, Random(self.random.random()))
        self.storage = Storage()
        self.groups = SimulatedGroups(self)
        # By volume, it is given the writes before and after the fault "old disk".
        self.on_lost_writes: dict[str, Callable[[list[int], list[int]], None]] = {}
        self.directory = Path()
        self.clone_count = 0
        self.addresses_by_node_id: dict[str, str] = {}
        self._user = Process(self.scheduler, "user", self.now_ns)
        self._violation = self._user.create_future()

    def now_ns(self) -> int:
        """Return the true time."""
        return _EPOCH_NS + self.skipped_ns + int(self.scheduler.now_s * 1e9)

    def fail(self, rule: str, details: str) -> None:
        """End the run with a `Violation`. Any process may call it."""
        if not self._violation.done():
            self.trace.add("oracle", rule, details.partition("\n")[0])
            self._violation.set_exception(Violation(rule, details))

    def run(self, scenario: Callable[[World], Awaitable[None]]) -> None:
        """Run a scenario as the user. An error gets a note with the seed and the last steps."""
        with (
            tempfile.TemporaryDirectory(prefix="skep-sim-", dir="/dev/shm") as directory,
            simulate_system(self.scheduler, Random(self.random.random())),
            self.trace.capture_logs(),
        ):
            self.directory = Path(directory)
            main = self._user.create_task(self._run_until_violation(scenario))
            try:
                self.scheduler.run_until(main)
                main.result()
            except Exception as error:
                steps = "\n".join(map(str, self.trace.steps[-_SHOWN_STEPS:]))
                error.add_note(f"seed {self.seed}, whose last steps were:\n{steps}")
                raise
            finally:
                self.trace.add("user", "ends the run")
                step_count = len(self.trace.steps)
                self._violation.cancel()
                self.scheduler.close()
                del self.trace.steps[step_count:]

    async def _run_until_violation(self, scenario: Callable[[World], Awaitable[None]]) -> None:
        await wait_first(self._violation, scenario(self))

    def _report_bug(self, details: str) -> None:
        self.fail("no unexpected exception", details)


async def wait_until(
    condition: Callable[[], object], timeout_s: float, step_s: float = 0.5
) -> bool:
    """Let time pass until a condition holds; return whether it does."""
    deadline_s = asyncio.get_running_loop().time() + timeout_s
    while not condition():
        if asyncio.get_running_loop().time() >= deadline_s:
            return False
        await asyncio.sleep(step_s)
    return True
