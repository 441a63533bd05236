"""`python -m manager`: run one manager as a process, usually as a child of the node's daemon.

Once its socket serves, it prints a line of JSON on standard output: {"ready": true, "locked": ...,
"node_id": ...}. If it cannot start or continue, it prints {"error": ..., "code": ...}. The log goes
to standard error.
Exit code: 0 after a request to stop, 3 after removal from the cluster, 1 otherwise.
"""

from __future__ import annotations

import asyncio
import gc
import os
import signal
import sys
from types import ModuleType
from typing import TYPE_CHECKING

import msgspec
import structlog
import uvloop

from api.errors import SkepError
from manager.startup.options import InitConfig, ManagerOptions, parse, parse_init_config
from process.error_groups import single
from process.gc_tuning import lasting_imports
from process.logs import set_up_logs
from process.manager_exit import REMOVED_CODE

if TYPE_CHECKING:
    from manager.wiring import Ready

log = structlog.get_logger(__name__)

# How long a computing thread (for a dump, say) may hold the interpreter. With Python's default of 5
# ms, one write would wait for it several times.
_SWITCH_INTERVAL_S = 0.0005


def main() -> int:
    """Run a manager until it ends; return the exit code."""
    options = parse(sys.argv[1:])
    set_up_logs(options.log_level, options.log_format)
    os.umask(0o077)
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    teller = _Announcer()
    root = _root()
    try:
        orders = parse_init_config(sys.stdin.buffer.read()) if options.init else InitConfig()
        uvloop.run(_run(root, options, orders, teller))
    except Exception as error:
        cause = single(error)
        if not isinstance(cause, SkepError):
            log.exception("manager.failed")
            cause = SkepError(f"internal error: {type(cause).__name__}: {cause}")
        teller.fail(cause)
        return REMOVED_CODE if isinstance(cause, root.RemovedFromCluster) else 1
    return 0


def _root() -> ModuleType:
    """Import and return the root module."""
    with lasting_imports():
        from manager import wiring  # noqa: PLC0415 - it is heavy; --help does without
    return wiring


async def _run(
    root: ModuleType, options: ManagerOptions, orders: InitConfig, teller: _Announcer
) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    await root.run(options, orders, teller.ready, stop)


class _Announcer:
    """Reports readiness and errors to the daemon."""

    def ready(self, what: Ready) -> None:
        # Objects from start-up live until the end, so the garbage collector can skip them.
        gc.collect()
        gc.freeze()
        self._say({"ready": True, "locked": what.is_locked, "node_id": what.node_id})
        log.info("manager.ready", node_id=what.node_id, locked=what.is_locked)

    def fail(self, error: SkepError) -> None:
        log.critical("manager.ended", error=error.message)
        self._say({"error": error.message, "code": error.http})

    def _say(self, line: dict[str, object]) -> None:
        sys.stdout.buffer.write(msgspec.json.encode(line) + b"\n")
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    sys.exit(main())
