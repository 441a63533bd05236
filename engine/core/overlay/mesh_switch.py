"""Switch a published port to other tasks atomically, although two tables must change.

No nftables transaction can span both the host's table and the ingress sandbox's. Between the two
updates, clients could reach a mix of old and new tasks, or a sandbox without targets. Therefore,
the host temporarily sends all clients to its new local tasks, or to the sandbox if it has none.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from engine.core.overlay.mesh import MeshTable, TargetsByPort
from skep.api.addresses import get_ip_version


def compute_interim_targets(
    host: MeshTable,
    sandbox: MeshTable,
    host_targets: TargetsByPort,
    sandbox_targets: TargetsByPort,
    sandbox_addresses: Collection[str],
) -> TargetsByPort:
    """Return the host's temporary targets for ports whose tasks are being replaced.

    `host_targets` and `sandbox_targets` are the final targets of the two tables.
    """
    interim = {}
    for port, desired in host_targets.items():
        remote_before = sandbox.targets(port)
        if not remote_before:
            continue  # The host sends no client to the sandbox yet.
        _, number = port
        sandbox_hops = {f"{address} . {number}" for address in sandbox_addresses}
        local_targets, remote_targets = (
            _select_active_targets(desired) - sandbox_hops,
            _select_active_targets(sandbox_targets[port]),
        )
        if remote_targets and (
            remote_targets & remote_before or local_targets & host.targets(port)
        ):
            continue  # Some tasks stay, so this is not a switch.
        families = {get_ip_version(target) for target in local_targets}
        interim[port] = {
            target: weight
            for target, weight in desired.items()
            if target in local_targets or get_ip_version(target) not in families
        }
    return interim


def _select_active_targets(targets: Mapping[str, int]) -> set[str]:
    return {target for target, weight in targets.items() if weight}
