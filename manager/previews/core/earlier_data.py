"""Find the data that a preview would adopt. Nodes check its volumes again."""

from __future__ import annotations

from collections.abc import Iterator

from manager.previews.core.members import list_secrets_and_configs
from manager.reporting.finding import join_names
from manager.state.core.transaction import Transaction
from manager.state.queries.node_status import get_node_name
from manager.state.queries.preview_volumes import expand_volume_names, list_own_mounts
from manager.state.queries.previews import find_preview
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.volume_ids import list_volume_claims, list_volume_copies
from skep.api.previews import is_slot_volume
from skep.api.types.containers import Mount
from skep.api.types.data.node_volumes import VolumeStorage, classify_storage
from skep.api.types.deploys.stacks import StackSpec


def list_adoption_errors(tx: Transaction, stack: StackSpec) -> list[str]:
    """Return an error for each object with data that a preview would use, but did not create."""
    errors = [*_iter_volume_errors(tx, stack)]
    if find_preview(tx, stack.Name) is None:
        errors += [
            f"{table.kind} {get_original_name(version)}: it is left from an earlier stack of "
            "this name: remove it, or give the preview another name"
            for table, version in list_secrets_and_configs(tx, stack.Name)
        ]
    return [*dict.fromkeys(errors)]


def _iter_volume_errors(tx: Transaction, stack: StackSpec) -> Iterator[str]:
    names: set[str] = set()
    owned = [copy.name for copy in tx.node_volumes.by(owner=stack.Name)]
    for spec in stack.Services:
        mounts = list_own_mounts(spec, stack.Name)
        for mount in filter(_has_outside_storage, mounts):
            yield (
                f"volume {mount.Source}: its driver or device may hold data from before the "
                "preview: make it a plain volume, or mark it as external to share that data"
            )
        names |= expand_volume_names(spec, mounts)
        names |= {name for name in owned if is_slot_volume(name, spec.Name)}
    for name in sorted(names):
        if node_ids := _find_earlier_copies(tx, stack.Name, name):
            nodes = join_names([get_node_name(tx, node_id) for node_id in node_ids])
            yield (
                f"volume {name}: it exists on {nodes}, and this preview did not create it: delete "
                f"it with `skep volume rm {name}`, or mark it as external to share its data"
            )


def _find_earlier_copies(tx: Transaction, stack: str, name: str) -> set[str]:
    preview, copies = find_preview(tx, stack), list_volume_copies(tx, name, stack)
    if preview is not None and any(copy.preview_id == preview.id for copy in copies):
        return set()
    claims = [c for c in list_volume_claims(tx, name, stack) if not preview or c.owner != stack]
    return {*(copy.node_id for copy in copies), *(claim.node_id for claim in claims)} - {""}


def _has_outside_storage(mount: Mount) -> bool:
    if not (driver := mount.VolumeOptions and mount.VolumeOptions.DriverConfig):
        return False
    options = driver.Options or {}
    storage = classify_storage(driver.Name or "", options)
    return (
        "device" in options if storage is VolumeStorage.LOCAL else storage != VolumeStorage.MEMORY
    )
