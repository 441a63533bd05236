"""Recognize a renamed database or project, which would start without its data."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from manager.orchestrator.claims.core.hazards import runs_database, suggest_keeping_data
from manager.stacks.checks.comparison import Comparison
from manager.stacks.checks.mounts import list_spec_claims
from manager.stacks.core.remarks import Remark, build_data_hazard
from manager.stacks.write.renames import list_endpoints
from manager.state.objects.claim import Claim
from manager.state.queries.data_owners import get_scope_id
from manager.state.queries.mounts import list_mounts
from manager.state.queries.previews import find_environment
from manager.state.queries.stacks import list_services
from manager.trust.core.checks import get_image
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.data.claims import describe_data
from skep.api.types.services import ServiceSpec


def check_new_stack(comparison: Comparison) -> Iterator[Remark]:
    """Name the stack that has the database of a new stack's project.

    This does not block, since a staging copy looks the same, and the other stack is not changed.
    """
    for claim in _list_namesakes(comparison)[:1]:
        message, remedy = _describe_namesake(comparison.stack, claim)
        name = comparison.stack + claim.service_name.removeprefix(claim.owner)
        if list_services(comparison.tx, claim.owner):  # the site is still served
            yield Remark.note("project", f"service {name}", message, remedy)
        else:
            yield build_data_hazard(name, message, remedy)


def explain_taken_addresses(comparison: Comparison) -> Iterator[Remark]:
    """Name the stack that has both the database and the addresses of a refused new stack."""
    wanted = {e for spec in comparison.request.Spec.Services for e in list_endpoints(spec)}
    for claim in _list_namesakes(comparison):
        if any(list_endpoints(s.spec) & wanted for s in list_services(comparison.tx, claim.owner)):
            yield Remark.error("", ": ".join(_describe_namesake(comparison.stack, claim)))
            return


def _list_namesakes(comparison: Comparison) -> list[Claim]:
    """Return the claims of databases that differ only in the stack's name, newest first.

    Stacks of other scopes are left out, since the user may have no right to list them.
    """
    tx, stack = comparison.tx, comparison.stack
    if comparison.before or not comparison.rules.stops_at_hazards:
        return []
    suffixes = {
        (spec.Name.removeprefix(stack), mount.Source.removeprefix(stack))
        for spec in filter(runs_database, comparison.request.Spec.Services)
        for mount in list_mounts(spec.TaskTemplate)
        if mount.Source and not tx.claims.count(source=mount.Source)
    }
    claims = [
        c
        for c in (tx.claims if suffixes else ())
        if c.volumes
        and (c.service_name.removeprefix(c.owner), c.source.removeprefix(c.owner)) in suffixes
        and get_scope_id(tx, c.owner) == get_scope_id(tx, stack)
        and not _is_other_environment(comparison, c.owner)
        and not _is_other_application(comparison, c.owner)
    ]
    return sorted(claims, key=lambda claim: -claim.meta.updated_ns)


def _describe_namesake(stack: str, claim: Claim) -> tuple[str, str]:
    message = (
        f"stack {stack} is new, and starts with an empty database; "
        f"{describe_data(claim.source)} belongs to stack {claim.owner}"
    )
    return message, f"if the project was renamed, deploy it as {claim.owner}"


def _is_other_environment(comparison: Comparison, stack: str) -> bool:
    """Return whether the deploy is meant to run beside a stack, and not in its place."""
    own, other = comparison.request.Environment, find_environment(comparison.tx, stack)
    return own is not None and (own.is_preview or (other is not None and other.Name != own.Name))


def _is_other_application(comparison: Comparison, stack: str) -> bool:
    """Return whether both stacks run programs beside their databases, and share none of them."""
    own = _list_programs(comparison.stack, comparison.request.Spec.Services)
    other = _list_programs(stack, (s.spec for s in list_services(comparison.tx, stack)))
    return bool(own and other) and own.isdisjoint(other)


def _list_programs(stack: str, specs: Iterable[ServiceSpec]) -> set[str]:
    """Return the images' names, without their tags, and without the stack's name of a build."""
    return {
        name.removeprefix(stack) if BUILT_FROM.is_set(spec.Labels) else name
        for spec in specs
        if not runs_database(spec)
        if (name := re.split("[:@]", get_image(spec).rpartition("/")[2])[0])
    }


def check_databases(comparison: Comparison) -> Iterator[Remark]:
    """Yield a blocking hazard for a database that is renamed with its volume, without pruning."""
    tx, before, after = comparison.tx, comparison.before, comparison.after
    declared = comparison.declared_names
    created = [spec for name, spec in after.items() if name not in before and runs_database(spec)]
    for old in (spec for name, spec in after.items() if name not in declared):
        for new in (spec for spec in created if _is_same_database(old, spec)):
            volumes = [volume for claim in list_spec_claims(tx, old) for volume in claim.sources]
            if volumes and not list_spec_claims(tx, new):
                yield build_data_hazard(
                    new.Name,
                    f"it starts as an empty database, while {describe_data(volumes[0])} stays "
                    f"with {old.Name}, which is not in the file",
                    f"{suggest_keeping_data(volumes[0])}. Then deploy with --prune",
                ).as_blocking(old.Name, *volumes)


def _is_same_database(old: ServiceSpec, new: ServiceSpec) -> bool:
    old_targets, new_targets = ({m.Target for m in list_mounts(s.TaskTemplate)} for s in (old, new))
    is_alike = bool(old_targets & new_targets) or get_image(old) == get_image(new)
    return is_alike and runs_database(old)
