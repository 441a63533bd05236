"""Find the losses of data that claims do not show (orchestrator/claims/core/hazards.py)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from manager.orchestrator.claims.core.consumers import build_consumer, list_group_claims
from manager.orchestrator.claims.core.hazards import is_group_reduced, suggest_keeping_data
from manager.orchestrator.claims.core.mounts import to_data_mount
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark, build_data_hazard
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.queries.mounts import SourceExpander, get_subpath, list_mounts
from manager.state.queries.replication import is_replication_group
from manager.trust.core.checks import get_image
from skep.api.databases import is_database
from skep.api.image_mounts import get_unpinned_source
from skep.api.labels.volume_use import get_volume_use
from skep.api.mount_targets import clean_target, is_system_path
from skep.api.types.containers import Mount
from skep.api.types.data.claims import VolumeUse, describe_data
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec


def list_spec_claims(tx: Transaction, spec: ServiceSpec) -> list[Claim]:
    """Return the claims on the data of a stack's service."""
    consumer = build_consumer(spec, spec.Labels[NAMESPACE_LABEL], has_auto_claims=True)
    return list_group_claims(tx, [consumer]) if consumer else []


def check_mounts(comparison: Comparison) -> Iterator[Remark]:
    """Block a change after which a service cannot use its data as before."""
    for old, new in comparison.iter_updates():
        yield from _iter_mount_hazards(comparison.tx, old, new)


def check_removals(comparison: Comparison) -> Iterator[Remark]:
    """Block the removal of a service that leaves data behind."""
    kept = {*comparison.after, *comparison.successors}
    removed = [spec for name, spec in comparison.before.items() if name not in kept]
    return iter_removal_hazards(comparison.tx, removed, comparison.after.values())


def _iter_mount_hazards(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> Iterator[Remark]:
    """Yield a blocking hazard for each mount whose data the new spec cannot use as before.

    Data has no bound claim on shared storage, in a global service, or if its node went down before
    it reported the volume.
    """
    before, after = (
        {clean_target(mount.Target): mount for mount in list_mounts(spec.TaskTemplate)}
        for spec in (old, new)
    )
    if before == after:
        return
    claimed = {volume for claim in list_spec_claims(tx, old) for volume in claim.volumes}
    for target, mount in before.items():
        data = to_data_mount(old, 1, mount)
        has_claim = data is not None and data.source in claimed
        if not mount.Source or mount.ReadOnly or not (has_claim or _holds_data(old, mount)):
            continue
        name, successor = describe_data(mount.Source), after.get(target)
        nested = sorted(p for p in after.keys() - before.keys() if p.startswith(f"{target}/"))
        if successor is None or not _is_same_source(old, mount, new, successor):
            if old.Name == new.Name and (has_claim or is_group_reduced(old, new)):
                continue
            message = f"it no longer mounts {name} at {target}"
            remedy = suggest_keeping_data(mount.Source)
        elif successor.ReadOnly:
            message = f"it mounts {name} read-only, so its writes to {target} fail"
            remedy = "remove `ro`, unless the program only reads there"
        elif get_subpath(successor) != get_subpath(mount):
            message = f"it gets another subpath of {name} at {target}, without its data"
            remedy = "keep the subpath, or move the files first"
        elif hidden := next((path for path in nested if _is_database(old, path)), ""):
            message = f"its new mount at {hidden} hides the database's files in {name}"
            remedy = "remove that mount, or copy the files into it first"
        else:
            continue
        yield build_data_hazard(new.Name, message, remedy).as_blocking(
            message, successor and (get_unpinned_source(successor), get_subpath(successor))
        )


def _is_same_source(old: ServiceSpec, mount: Mount, new: ServiceSpec, successor: Mount) -> bool:
    """Compare two mounts. Between a single server and a group, only the first slot counts."""
    if is_replication_group(old) == is_replication_group(new):
        return mount.Source == successor.Source
    before = SourceExpander(old.Name, old.Labels).expand(mount.Source or "", 1)
    return before == SourceExpander(new.Name, new.Labels).expand(successor.Source or "", 1)


def iter_removal_hazards(
    tx: Transaction, removed: Iterable[ServiceSpec], kept: Iterable[ServiceSpec]
) -> Iterator[Remark]:
    """Yield a blocking hazard for each volume without a claim that loses its last service."""
    mounted = {mount.Source for spec in kept for mount in list_mounts(spec.TaskTemplate)}
    for old in removed:
        claimed = {volume for claim in list_spec_claims(tx, old) for volume in claim.volumes}
        for mount in list_mounts(old.TaskTemplate):
            data = to_data_mount(old, 1, mount)
            is_covered = mount.Source in mounted or (data is not None and data.source in claimed)
            is_data = not mount.ReadOnly and _holds_data(old, mount)
            if mount.Source and is_data and not is_covered:
                message = f"it is removed, and leaves {describe_data(mount.Source)} behind"
                hazard = build_data_hazard(old.Name, message, suggest_keeping_data(mount.Source))
                yield hazard.as_blocking("removed", mount.Source)


def _holds_data(spec: ServiceSpec, mount: Mount) -> bool:
    if mount.Type.lower() in ("volume", "cluster"):
        return get_volume_use(mount) is not VolumeUse.CACHE
    return _is_database(spec, mount.Target) and not is_system_path(mount.Source or "")


def _is_database(spec: ServiceSpec, target: str) -> bool:
    return is_database(get_image(spec), target, spec.Labels)
