"""Plan the data copies of a deploy (`DataFrom`) and their cleaning, and name each volume's data."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from manager.data.stack_copies.core.plan import VolumeCopy, is_plain_volume, merge_copies, plan_copy
from manager.data.stack_copies.core.volumes import (
    StackVolume,
    explain_no_match,
    find_match,
    map_volumes,
)
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.adoption import predates_claim_release
from manager.orchestrator.claims.core.binding import build_claim, store_claim
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.mounts import to_data_mount
from manager.orchestrator.core.data_copies import is_mounted
from manager.orchestrator.core.overlap import receives_traffic
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.dependency_graph import build_graph
from manager.stacks.core.remarks import Remark
from manager.stacks.rules import read_rules
from manager.state.core.names import check_stack_name
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, DataCopy
from manager.state.objects.owners import get_owner
from manager.state.objects.stack import DeployCleaning, DeployCopy
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.data_copies import list_unready_claims
from manager.state.queries.mounts import list_mounts
from manager.state.queries.node_status import is_up
from manager.state.queries.stacks import find_deployed, list_services
from manager.state.queries.targets import is_live_task
from manager.state.queries.volume_ids import list_volume_claims, list_volume_copies
from manager.upgrades.core.features import DATA_COPIES
from skep.api.access.rights import MissingRight, Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, InvalidArgument
from skep.api.labels.table.services import CLEANS_DATA
from skep.api.labels.volume_use import get_volume_use, is_member_state
from skep.api.mount_targets import clean_target
from skep.api.types.containers import Mount
from skep.api.types.data.claims import VolumeUse
from skep.api.types.data.volume_operations import VolumeOperationPhase
from skep.api.types.deploys.stacks import FieldChange, StackDeployRequest
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS, to_api_time


class DataPlan(Struct, frozen=True):
    """A deploy's data copies. `unfilled` are the claims of earlier copies, which it gives up."""

    copies: Sequence[DeployCopy] = ()
    cleaning: DeployCleaning | None = None
    unfilled: Sequence[Claim] = ()


def admit_data_source(
    state: State, rights: Rights | Unrestricted, request: StackDeployRequest
) -> StackDeployRequest:
    """Authorize `DataFrom`. Without the right, drop it from a request that has nothing to copy.

    Errors:  InvalidArgument, PermissionDenied, FeatureUnavailable.
    """
    if not (source := request.DataFrom):
        return request
    read_rules(state, request.Spec.Name).require(DATA_COPIES)
    check_stack_name(source)
    if source == request.Spec.Name:
        raise InvalidArgument(f"stack {source} cannot copy its own data: name another stack")
    if rights is UNRESTRICTED or rights.allows("export", "stack", source):
        return request
    stack = request.Spec.Name
    filled = {name for claim in state.claims.by(owner=stack) for name in claim.volumes}
    if list_services(state, stack) and filled >= {
        *map_volumes(state, stack, request.Spec.Services)
    }:
        return replace(request, DataFrom="")
    raise MissingRight(
        rights.user, "export", "stack", f"in the stack {source}, which data-from names"
    )


def plan_data_copies(changeset: Changeset, source: str, jobs: Sequence[str] | None) -> DataPlan:
    """Plan the copies from a stack, if any, and the cleaning. Call it after the stack's writes.

    jobs:  the request's `CleanWith`.
    """
    tx, stack = changeset.tx, changeset.stack
    plan = _plan_data(changeset, source, jobs)
    has_copy = plan.cleaning is None and any(c.data_copy for c in tx.claims.by(owner=stack))
    for service in filter(None, map(tx.services.get, changeset.created_ids if has_copy else ())):
        if CLEANS_DATA.read(service.spec.Labels):
            name = service.spec.Name
            text = f"it does not clean the copy that the stack already has: `skep run {name}` does"
            changeset.warn("service", name, [text])
    return plan


def _plan_data(changeset: Changeset, source: str, jobs: Sequence[str] | None) -> DataPlan:
    tx, stack = changeset.tx, changeset.stack
    if changeset.errors or not (source or list_unready_claims(tx, stack)):
        return DataPlan()
    specs = [s.spec for s in list_services(tx, stack) if s.id not in changeset.pruned_ids]
    volumes = map_volumes(tx, stack, specs)
    with changeset.attempt("stack", stack):
        if any(operation.is_irreversible for operation in list_active_copies(tx, stack)):
            raise Conflict("a node is installing its copied data: try again in a moment")
        unfilled = [c for c in list_unready_claims(tx, stack) if c.is_unfilled]
        for claim in unfilled:
            drop_unfilled_claim(tx, claim)
            if not source and claim.source in volumes and claim.id not in tx.claims:
                _warn_of_empty(changeset, claim.source, "this deploy has no --data-from")
        copies = _plan_volumes(changeset, source, specs, volumes) if source else []
        if copies:
            _check_declared_cleaning(changeset, source, specs, jobs)
        return DataPlan(copies, _plan_cleaning(changeset, specs, volumes), unfilled)
    return DataPlan()


def _check_declared_cleaning(
    changeset: Changeset, source: str, specs: Sequence[ServiceSpec], declared: Sequence[str] | None
) -> None:
    """Require that a copy names its cleaning jobs, or that it needs none. Errors: Conflict."""
    jobs = {spec.Name for spec in specs if CLEANS_DATA.read(spec.Labels)}
    if missing := sorted({*(declared or ())} - jobs):
        raise Conflict(f"it has no job {missing[0]} with the label {CLEANS_DATA}")
    if declared is None:
        text = (
            f"its copy of {source}'s data does not name a cleaning job: add `--clean-with JOB`, or "
            "`clean-with` to the environment. Write `none` if it may serve that data as it is"
        )
        if changeset.rules.requires_declared_cleaning:
            raise Conflict(text)
        changeset.warn("stack", changeset.stack, [text])


def _plan_volumes(
    changeset: Changeset,
    source: str,
    specs: Sequence[ServiceSpec],
    volumes: Mapping[str, StackVolume],
) -> list[DeployCopy]:
    tx, planned = changeset.tx, []
    is_first_deploy = find_deployed(tx, changeset.stack) is None
    if not changeset.rules.pins_volumes:
        raise Conflict(f"copied volumes need homes: deploy with `{changeset.rules.defaults_flag}`")
    source_specs = [s.spec for s in list_services(tx, source) if get_owner(s) == source]
    sources = map_volumes(tx, source, source_specs)
    new = {name: volume for name, volume in volumes.items() if not _exists(tx, volume)}
    if not source_specs and (new or is_first_deploy):
        raise Conflict(f"cannot copy data from {source}: no such stack has services")
    changeset.remarks.extend(_describe_kept(tx, v) for v in volumes.values() if v.name not in new)
    needs_cleaning = any(CLEANS_DATA.read(spec.Labels) for spec in specs)
    for name, volume in new.items():
        with changeset.attempt("volume", name):
            match = find_match(volume, sources)
            if not all(is_plain_volume(tx, one) for one in (volume, match) if one):
                text = "it gets no copy, since it or its source has a driver or options"
                changeset.warn("volume", name, [text])
            elif match and _has_data(tx, match):
                planned.append(plan_copy(tx, volume, match, volumes))
                record = DataCopy(volume=match.name, needs_cleaning=needs_cleaning)
                _add_copy(changeset, volume, planned[-1], record)
            else:
                _warn_of_empty(changeset, name, explain_no_match(volume, source, sources))
    if planned or is_first_deploy:
        omissions = _iter_omissions(tx, source, specs, {*volumes, *sources})
        changeset.remarks.extend(Remark.warning("", text) for text in omissions)
    return merge_copies(planned)


def _exists(state: State, volume: StackVolume) -> bool:
    name, stack = volume.name, volume.stack
    return bool(list_volume_claims(state, name, stack)) or any(
        not predates_claim_release(state, stack, name, copy.node_id)
        for copy in list_volume_copies(state, name, stack)
    )


def _has_data(state: State, source: StackVolume) -> bool:
    """Return whether a source may have data. In doubt, the copy must be tried."""
    services = (s for slot in source.slots for s in state.services.by(name=slot.name))
    return _exists(state, source) or any(state.tasks.count(service=s.id) for s in services)


def _add_copy(
    changeset: Changeset, volume: StackVolume, planned: VolumeCopy, record: DataCopy
) -> None:
    tx, origin = changeset.tx, planned.copy.origin
    claim = build_claim(tx, volume.slots[0], volume.name, planned.copy.node_id, is_bound=False)
    changeset.adopted.append(store_claim(tx, replace(claim, data_copy=record)))
    text = f"{'a new dump' if origin.is_dump else 'the current files'} of {record.volume}"
    changeset.record("volume", volume.name, "create", [FieldChange("Data", None, text)])
    if planned.keeps_passwords:
        warning = f"its load command can read any passwords of {origin.stack} that are in the dump"
        changeset.warn("volume", volume.name, [warning])


def _warn_of_empty(changeset: Changeset, name: str, cause: str) -> None:
    changeset.warn("volume", name, [f"it starts empty, since {cause}"])


def _describe_kept(state: State, volume: StackVolume) -> Remark:
    message, remedy = "exists, and gets no copy", "--data-from fills only new volumes"
    for claim in list_volume_claims(state, volume.name, volume.stack):
        if (copy := claim.data_copy) and copy.time_ns:
            time = to_api_time(copy.time_ns - copy.time_ns % SECOND_NS)
            message = f"keeps its data, which was copied from {copy.volume} at {time}"
            if not is_up(state.nodes.get(claim.node_id)):
                message = f"gets no new copy, although its node {claim.hostname} is down"
            remedy = f"to discard this data for a new copy, remove {volume.stack} and its volumes"
    return Remark.note("data", f"volume {volume.name}", message, remedy)


def _iter_omissions(
    state: State, source: str, specs: Sequence[ServiceSpec], known: Collection[str]
) -> Iterator[str]:
    """Yield a warning for the data that no copy covers."""
    for spec in specs:
        covered = {
            mount.target
            for volume in map_volumes(state, "", [spec]).values()
            for _, mount in volume.mounts
        }
        for mount in list_mounts(spec.TaskTemplate):
            data = to_data_mount(spec, 1, mount)
            is_data = data or (mount.Type in ("volume", "cluster") and not _is_cache(mount))
            is_covered = clean_target(mount.Target) in covered or is_member_state(mount)
            if is_data and not (is_covered or mount.ReadOnly):
                yield (
                    f"service {spec.Name}: {mount.Target} gets no copy, since it is not a local "
                    "volume with a home"
                )
    for claim in state.claims.by(owner=source):
        if claim.source and claim.slot == 1 and claim.source not in known:
            yield (
                f"volume {claim.source}: it is not copied, since only an image declares it: mount "
                "a volume at its path in both stacks"
            )


def _is_cache(mount: Mount) -> bool:
    return get_volume_use(mount) is VolumeUse.CACHE


def _plan_cleaning(
    changeset: Changeset, specs: Sequence[ServiceSpec], volumes: Mapping[str, StackVolume]
) -> DeployCleaning | None:
    """Plan the cleaning of the new copies, and of those that an earlier deploy has left."""
    tx, stack = changeset.tx, changeset.stack
    claims = [
        claim
        for claim in list_unready_claims(tx, stack)
        if claim.data_copy and claim.data_copy.needs_cleaning and is_mounted(tx, claim)
    ]
    if not claims:
        return None
    jobs = [spec.Name for spec in specs if CLEANS_DATA.read(spec.Labels)]
    if not jobs:
        raise Conflict(
            f"the copy in {', '.join(sorted(claim.source for claim in claims))} is not cleaned: "
            f"deploy a job with the label {CLEANS_DATA} (--clean-with JOB also finds it in a "
            "profile), or remove the stack and its volumes"
        )
    dependencies = build_graph(stack, specs).collect_dependencies(jobs)
    for service in list_services(tx, stack):
        name = service.spec.Name
        if name in (*jobs, *dependencies) and receives_traffic(service.spec):
            changeset.refuse(
                "service",
                name,
                f"it starts before {jobs[0]} has cleaned the copy, so it may have "
                "no published port or route",
            )
    for claim in (claim for claim in claims if not claim.is_unfilled):
        field = FieldChange("Data", "an uncleaned copy", f"cleaned by {', '.join(jobs)}")
        changeset.record("volume", claim.source, "update", [field])
    cleaning = DeployCleaning(
        jobs=jobs, dependencies=sorted(dependencies), claim_ids=[claim.id for claim in claims]
    )
    _check_no_readers(
        changeset, cleaning, [volumes[c.source] for c in claims if c.source in volumes]
    )
    return cleaning


def _check_no_readers(
    changeset: Changeset, cleaning: DeployCleaning, copies: Sequence[StackVolume]
) -> None:
    """Refuse to start a server on an uncleaned copy while other services run. Errors: Conflict."""
    tx, stack = changeset.tx, changeset.stack
    servers = {slot.name for copy in copies for slot in copy.slots} & {*cleaning.dependencies}
    readers = sorted(
        service.spec.Name
        for service in list_services(tx, stack)
        if service.spec.Name not in (*cleaning.jobs, *cleaning.dependencies)
        if any(is_live_task(task) and not task.one_off for task in tx.tasks.by(service=service.id))
    )
    if servers and readers:
        raise Conflict(
            f"{', '.join(readers)} could read the copy from {min(servers)} before it is cleaned: "
            f"to get the copy, first remove the stack {stack}"
        )


def drop_unfilled_claim(tx: Transaction, claim: Claim) -> None:
    """Remove a claim whose copy has failed. If its volume exists after all, it guards that."""
    if has_volume(tx, claim.node_id, claim.source):
        tx.claims.update(replace(claim, volumes=[claim.source], reserved=[]))
    else:
        tx.claims.remove(claim.id)


def list_active_copies(state: State, stack: str) -> list[VolumeOperation]:
    """Return the data copies to a stack that have yet to fill their claims."""
    return [
        operation
        for operation in state.volume_operations.by(owner=stack)
        if operation.origin and operation.is_active
        if operation.phase is not VolumeOperationPhase.STARTING
    ]
