"""Switch a published port to other tasks atomically, although two tables must change.

No transaction spans the host's table and the ingress sandbox's. Between the two, clients would
reach both old and new tasks, or a sandbox without targets. So the host first sends all clients one
way: to its own new tasks, or to the sandbox if it has none.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from api.addresses import version_of
from engine.core.overlay.mesh import MeshTable, Published


def interim_targets(
    host: MeshTable,
    sandbox: MeshTable,
    host_targets: Published,
    sandbox_targets: Published,
    sandbox_addresses: Collection[str],
) -> Published:
    """Return the host's targets while the sandbox's table changes, for the ports that need any.

    here, there:  the desired targets of the host and of the sandbox.
    """
    interim = {}
    for port, desired in host_targets.items():
        remote_before = sandbox.targets(port)
        if not remote_before:
            continue  # The host sends no client to the sandbox yet.
        through_sandbox = {f"{address} . {port[1]}" for address in sandbox_addresses}
        local, remote = (
            _with_traffic(desired) - through_sandbox,
            _with_traffic(sandbox_targets[port]),
        )
        if remote and (remote & remote_before or local & host.targets(port)):
            continue  # Some tasks stay, so this is not a switch.
        families = {version_of(target) for target in local}
        interim[port] = {
            target: weight
            for target, weight in desired.items()
            if target in local or version_of(target) not in families
        }
    return interim


def _with_traffic(targets: Mapping[str, int]) -> set[str]:
    return {target for target, weight in targets.items() if weight}
