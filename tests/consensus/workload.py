"""Clients that read and write registers, and record a history of their operations."""

from __future__ import annotations

import asyncio
import itertools
import random
import time
from collections import Counter
from collections.abc import Sequence
from typing import Any, Literal

from tests.consensus.cluster import MemberClient, MemberProcess, RequestFailed
from tests.sim.linearizability import NEVER, UNKNOWN, Operation

_DEFINITE_FAILURES = {"NotLeader", "NotDone", "Superseded", "NoLeader"}
_REQUEST_TIMEOUT_S = 4.0
_KINDS: Sequence[Literal["read", "write", "swap"]] = ("read", "read", "write", "swap")


class Workload:
    """Concurrent clients of a cluster; `history` is the linearizability checker's input.

    Definite failures are not recorded, so the check fails if such an operation takes effect.
    """

    def __init__(
        self, nodes: Sequence[MemberProcess], clients: int, registers: int, seed: int
    ) -> None:
        self._nodes = nodes
        self._clients = clients
        self._registers = registers
        self._seed = seed
        self._values = itertools.count(1)
        self._is_stopped = False
        self.history: list[Operation] = []
        self.outcomes: Counter[str] = Counter()

    async def run(self) -> None:
        """Run the clients until `stop`."""
        async with asyncio.TaskGroup() as group:
            for number in range(self._clients):
                group.create_task(self._run_client(random.Random(self._seed * 1000 + number)))

    def stop(self) -> None:
        """Stop each client after its current operation."""
        self._is_stopped = True

    async def wait_for_operations(self, count: int, timeout_s: float = 30) -> None:
        """Wait until `count` more operations have succeeded."""
        goal = self.outcomes["ok"] + count
        deadline = time.monotonic() + timeout_s
        while self.outcomes["ok"] < goal:
            assert time.monotonic() < deadline, f"no progress: {self.outcomes}"
            await asyncio.sleep(0.01)

    async def _run_client(self, rng: random.Random) -> None:
        node = rng.choice(self._nodes)
        client, last_read = MemberClient(node.socket), 0
        while not self._is_stopped:
            kind = rng.choice(_KINDS)
            key = f"r{rng.randrange(self._registers)}"
            outcome, value = await self._run_operation(client, kind, key, last_read)
            self.outcomes[outcome] += 1
            if value is not None:
                last_read = value
            if outcome != "ok":
                client.close()
                client = MemberClient(rng.choice(self._nodes).socket)
                await asyncio.sleep(0.01)
        client.close()

    async def _run_operation(
        self, client: MemberClient, kind: Literal["read", "write", "swap"], key: str, last_read: int
    ) -> tuple[str, int | None]:
        """Run and record one operation; return its outcome and the value read."""
        value = 0 if kind == "read" else next(self._values)
        fields: dict[str, Any] = {"key": key}
        if kind != "read":
            fields["value"] = value
        if kind == "swap":
            fields["expected"] = last_read
        start = time.monotonic()
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                response = await client.request(kind, **fields)
        except RequestFailed as error:
            if error.args[0] in _DEFINITE_FAILURES:
                return "failed", None
            if error.args[0] != "OutcomeUnknown":
                raise
            outcome = "unknown"
        except (FileNotFoundError, ConnectionRefusedError):
            return "not reached", None
        except (OSError, TimeoutError):
            outcome = "lost"
        else:
            end = time.monotonic()
            result = response["value"] if kind == "read" else value
            is_swapped = response["done"] if kind == "swap" else UNKNOWN
            self.history.append(Operation(kind, key, result, start, end, last_read, is_swapped))
            return "ok", result if kind == "read" else None
        if kind != "read":
            self.history.append(Operation(kind, key, value, start, NEVER, last_read))
        return outcome, None
