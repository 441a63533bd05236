"""`python -m manager`: run one manager as a process, usually as a child of the node's daemon.

When the manager is ready to accept connections, it prints a line of JSON to standard output:
{"ready": true, "locked": ..., "node_id": ...}. With --auto-unlock, a locked manager prints another
line after each unlock attempt, with "error" set if the attempt failed. On a fatal error, it prints
{"error": ..., "code": ..., "is_damaged": ...}. Logs go to standard error.
Exit code: 0 after a request to stop, 3 after removal from the cluster, 1 otherwise.
"""

from __future__ import annotations

import errno
import faulthandler
import gc
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
import structlog
import uvloop

from manager.overload.stop import exit_without_finalization, stop_on_signal
from manager.startup.options import InitConfig, parse_init_config, parse_options
from skep.api.errors import SkepError
from skep.api.plugins.names import EXEC_ROOT_VARIABLE
from skep.api.swarm_errors import DamagedState
from skep.process.gc_tuning import freeze_imports
from skep.process.logs import configure_logging
from skep.process.manager_exit import EXIT_CODE_REMOVED
from skep.process.recent_logs import MANAGER, get_recent_log_path
from skep.process.tasks import unwrap_group

if TYPE_CHECKING:
    from manager.lifecycle.process import ReadyNotice

log = structlog.get_logger(__name__)

# How long a CPU-bound thread, such as the snapshot encoder, may hold the GIL. With Python's
# default, each cluster write would stall for 5 ms several times while waiting for the GIL.
_SWITCH_INTERVAL_S = 0.0005


def main() -> int:
    """Run a manager until it exits; return the exit code."""
    options = parse_options(sys.argv[1:])
    exec_root = os.environ.get(EXEC_ROOT_VARIABLE)  # set by the node's daemon
    recent_log = get_recent_log_path(Path(exec_root), MANAGER) if exec_root else None
    configure_logging(options.log_level, options.log_format, recent_log)
    faulthandler.enable()  # a crash in C code would otherwise leave no trace
    os.umask(0o077)
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    # Otherwise Pydantic reads the entry points of every installed package.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    # These imports are slow, and --help does not need them.
    with freeze_imports():
        from manager import wiring  # noqa: PLC0415
        from manager.lifecycle.components import RemovedFromCluster  # noqa: PLC0415

    async def run(init_config: InitConfig) -> None:
        await wiring.run(
            options,
            init_config,
            _report_ready,
            stop_on_signal(),
            on_unlock_attempt=_report_unlock_attempt,
        )

    try:
        has_input = options.init or options.wait_for_stdin
        uvloop.run(run(parse_init_config(sys.stdin.buffer.read() if has_input else b"")))
    except Exception as error:
        cause = unwrap_group(error)
        if isinstance(cause, OSError) and cause.errno in (errno.EIO, errno.ENOSPC, errno.EROFS):
            cause = SkepError(f"the manager cannot use its disk: {cause}")
        if not isinstance(cause, SkepError):
            log.exception("manager.failed")
            cause = SkepError(f"internal error: {type(cause).__name__}: {cause}")
        log.critical("manager.ended", error=cause.message)
        is_damaged = isinstance(cause, DamagedState)
        _print_json({"error": cause.message, "code": cause.http, "is_damaged": is_damaged})
        return EXIT_CODE_REMOVED if isinstance(cause, RemovedFromCluster) else 1
    return 0


def _report_ready(notice: ReadyNotice) -> None:
    # Objects created at startup live until the process exits, so the GC can skip them.
    gc.collect()
    gc.freeze()
    _print_json({"ready": True, "locked": notice.is_locked, "node_id": notice.node_id})
    log.info("manager.ready", node_id=notice.node_id, locked=notice.is_locked)


def _report_unlock_attempt(error: str) -> None:
    _print_json({"ready": True, "locked": bool(error), "error": error})


def _print_json(payload: dict[str, object]) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(payload) + b"\n")
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    exit_without_finalization(main())
