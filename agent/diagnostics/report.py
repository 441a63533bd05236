"""Collect the parts of the node's report at the same time, each within its limits."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, TypeVar

import msgspec

from agent.diagnostics import host
from agent.diagnostics.settings import describe_settings
from agent.startup.config import DaemonConfig
from engine.containers.env import ContainersEnv
from engine.containers.list import list_containers
from engine.system.env import SystemEnv
from engine.system.info import info, without_runtime_status
from engine.system.version import version
from engine.wireguard.link import choose_interface_name
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import SkepError
from skep.api.types.events import EventMessage
from skep.api.types.monitoring.diagnostics import NodeDiagnostics
from skep.api.types.monitoring.overview import Finding
from skep.api.types.system import SystemInfo
from skep.process.recent_logs import DAEMON, MANAGER, get_recent_log_path, read_log_records
from skep.process.times import SECOND_NS

T = TypeVar("T")

_PART_TIMEOUT_S: Final = 12.0
_LISTINGS: Final = ("interfaces", "routes", "nftables", "wireguard")


@dataclass(frozen=True, slots=True, kw_only=True)
class DiagnosticsEnv:
    """The sources of a report. `list_problems` takes whether to probe the paths first."""

    config: DaemonConfig
    system: SystemEnv
    containers: ContainersEnv
    list_problems: Callable[[bool], Awaitable[list[Finding]]]
    list_differences: Callable[[], Awaitable[list[str]]]


async def build_report(
    env: DiagnosticsEnv, part_bytes: int, *, should_probe_paths: bool
) -> NodeDiagnostics:
    """Return the node's report, with each list cut to `part_bytes`."""
    settings, in_thread = env.system.settings.current, asyncio.to_thread
    daemon_log, manager_log = (
        get_recent_log_path(settings.exec_root, process) for process in (DAEMON, MANAGER)
    )
    parts, missing = await gather_parts(
        {
            "Version": version(env.system),
            "Info": _read_info(env.system),
            "Kernel": in_thread(host.read_kernel_files),
            "Problems": env.list_problems(should_probe_paths),
            "Differences": env.list_differences(),
            "Certificate": in_thread(host.read_certificate, settings.data_root),
            "Disks": in_thread(host.read_disks, (settings.data_root, settings.exec_root)),
            "Containers": list_containers(env.containers, include_stopped=True),
            "DaemonLog": in_thread(read_log_records, daemon_log, part_bytes),
            "ManagerLog": in_thread(read_log_records, manager_log, part_bytes),
            "interfaces": in_thread(host.list_interfaces),
            "routes": in_thread(host.list_routes),
            "nftables": in_thread(host.list_nftables, settings.firewall_table),
            "wireguard": in_thread(host.list_wireguard, choose_interface_name(settings)),
        },
        part_bytes,
    )
    listings = {name: lines for name in _LISTINGS if (lines := parts.pop(name, None))}
    return NodeDiagnostics(
        Time=env.system.clock.now_ns() / SECOND_NS,
        Settings=describe_settings(env.config, settings),
        SettingWarnings=list(env.config.warnings),
        Events=_list_recent_events(env.system, part_bytes),
        Network=listings,
        Missing=missing,
        **parts,
    )


async def gather_parts(
    sources: dict[str, Awaitable[Any]], part_bytes: int, timeout_s: float = _PART_TIMEOUT_S
) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the parts that were read, and the reasons why parts are missing or cut."""
    parts, missing = {}, {}

    async def read(name: str) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                parts[name] = part = await sources[name]
        except TimeoutError:
            missing[name] = f"it was not read within {timeout_s:g} s"
        except (SkepError, OSError) as error:
            missing[name] = str(error)
        except Exception as error:
            missing[name] = f"internal error: {type(error).__name__}: {error}"
        else:
            if isinstance(part, list) and len(kept := _take(part, part_bytes)) < len(part):
                parts[name] = kept
                missing[name] = f"it has only the first {len(kept)} of {len(part)} entries"

    await asyncio.gather(*map(read, sources))
    return parts, missing


async def _read_info(system: SystemEnv) -> SystemInfo:
    return without_runtime_status(await info(system))


def _list_recent_events(system: SystemEnv, max_bytes: int) -> list[EventMessage]:
    """Return the last events, without those of execs, which each health check has."""
    history = system.events.history(None, None, UNRESTRICTED)
    newest_first = [event for event in reversed(history) if not event.Action.startswith("exec_")]
    return _take(newest_first, max_bytes)[::-1]


def _take(items: Sequence[T], max_bytes: int) -> list[T]:
    """Return the first items whose JSON fits `max_bytes`."""
    for count, item in enumerate(items):
        max_bytes -= len(msgspec.json.encode(item))
        if max_bytes < 0:
            return list(items[:count])
    return list(items)
