"""Give Skep's modules the simulation's time and randomness, where no `Clock` is passed to them.

These are process-wide services, such as ids, time slices and a connection's pings. Only the names
in Skep's own modules are replaced; Python and the libraries stay as they are.
"""

from __future__ import annotations

import gc
import secrets
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from random import Random
from types import SimpleNamespace
from unittest import mock

from tests.sim.cluster.scheduler import Scheduler

_PACKAGES = ("agent", "manager", "protos", "skep")


@contextmanager
def simulate_system(scheduler: Scheduler, random: Random) -> Iterator[None]:
    """Replace the modules' `time`, `secrets` and `gc` while the block runs."""
    replacements = {
        time: SimpleNamespace(
            monotonic=lambda: scheduler.now_s,
            perf_counter=lambda: scheduler.now_s,
            thread_time=lambda: 0.0,
            time=lambda: scheduler.current.now_ns() / 1e9,
            time_ns=lambda: scheduler.current.now_ns(),  # noqa: PLW0108 - the process changes
        ),
        secrets: SimpleNamespace(
            token_bytes=random.randbytes, token_hex=lambda size: random.randbytes(size).hex()
        ),
        gc: mock.NonCallableMock(gc),  # each simulated process would collect the garbage of all
    }
    with ExitStack() as stack:
        for name, module in [*sys.modules.items()]:
            if name.partition(".")[0] in _PACKAGES:
                for real, simulated in replacements.items():
                    if vars(module).get(real.__name__) is real:
                        stack.enter_context(mock.patch.object(module, real.__name__, simulated))
        stack.enter_context(
            mock.patch("skep.transport.connection.has_unread_input", lambda s: s.has_input())
        )
        # A collection closes abandoned generators, at a moment that depends on earlier runs.
        gc.disable()
        stack.callback(gc.enable)
        yield
