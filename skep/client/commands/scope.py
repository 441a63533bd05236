"""`skep scope ls`: list scopes with their limits, and the use of their quotas."""

from __future__ import annotations

import argparse
from functools import partial

from skep.api.types.access import Quota
from skep.api.types.access_status import ScopeStatus
from skep.client.command import Command
from skep.client.connection.api_client import connect
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_listing

_HEADINGS = ("NAME", "STACKS", "TASKS", "CPUS", "MEMORY", "NODES", "PORTS", "HOSTS")


def _list(args: argparse.Namespace) -> int:
    scopes = connect(args).get("/cluster/access/scopes", list[ScopeStatus])
    print_listing(args, scopes, _HEADINGS, _format_row)
    return ExitCode.OK


def _format_row(status: ScopeStatus) -> tuple[str, ...]:
    scope, quota = status.Scope, status.Scope.Quota or Quota()
    return (
        scope.Name,
        ",".join(scope.stacks),
        _format_use(str(status.Tasks), quota.Tasks),
        _format_use(f"{status.NanoCPUs / 1e9:g}", quota.CPUs and f"{quota.CPUs:g}"),
        _format_use(_format_memory(status.MemoryBytes), quota.Memory),
        ",".join(["all" if scope.Managers else "workers", *scope.Nodes]),
        ",".join(scope.Ports) or "-",
        ",".join(scope.Hosts) or "-",
    )


def _format_memory(size_bytes: int) -> str:
    """Format a size as a policy writes its quota, as in `512m` or `1.5g`."""
    for unit, unit_bytes in (("g", 1 << 30), ("m", 1 << 20), ("k", 1 << 10)):
        if size_bytes >= unit_bytes:
            return f"{round(size_bytes / unit_bytes, 2):g}{unit}"
    return str(size_bytes)


def _format_use(used: str, limit: object) -> str:
    return used if limit is None else f"{used}/{limit}"


LS = Command(
    description="List your scopes with their limits. Tasks, CPUs and memory show the use, and the "
    "quota if there is one. The format json has all limits.",
    examples=("skep scope ls", "skep scope ls --format json"),
    add_arguments=partial(add_format_flags, quiet_help="print only the scopes' names"),
    run=_list,
)
