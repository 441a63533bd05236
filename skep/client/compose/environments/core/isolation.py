"""Refuse an environment that would use another's resource without saying so in its own overlay."""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import PurePath
from typing import Final, NamedTuple

from skep.api.labels.table.services import SHARED_FOLDERS, VOLUME_USE
from skep.client.compose.core.report import Location
from skep.client.compose.environments.core.declarations import may_be_on_different_clusters
from skep.client.compose.environments.core.resources import Resource, ResourceKind
from skep.client.core.environments import Environment

_REMEDIES: Final = {
    ResourceKind.PORT: "write `ports: !reset []`, or `!override` with another port",
    ResourceKind.NAME: "give it another name, as with ${SKEP_ENV}",
    ResourceKind.VOLUME: "rename it, as with ${SKEP_ENV}, or share it with "
    f"`!override {{external: true, name: NAME}}` or {VOLUME_USE}=shared",
    ResourceKind.FOLDER: "mount a volume, or a separate path with ${SKEP_ENV}, or share it with "
    f"`:ro` or {SHARED_FOLDERS}",
    ResourceKind.SETTING: "give it another value (a list or a mapping needs `!override`), remove "
    "it with `!reset null`, or repeat it to share it",
}


@dataclass(frozen=True, slots=True)
class Footprint:
    """An environment's resources, and its overlays as locations name them."""

    environment: Environment
    overlays: Sequence[str]
    resources: Sequence[Resource]


class IsolationFault(NamedTuple):
    """A resource that two environments share. `is_new`: release 0.5.0 has allowed that."""

    location: Location
    text: str
    is_new: bool


def iter_conflicts(own: Footprint, others: Sequence[Footprint]) -> Iterator[IsolationFault]:
    """Yield a fault for each resource that an environment must not share."""
    reported: set[Hashable] = set()
    shared = {f for o in others if o.environment.key != own.environment.key for f in o.overlays}
    place = next((f for f in reversed(own.overlays) if f not in shared), "an overlay of its own")
    for other in others:
        is_sibling = other.environment.key == own.environment.key
        own_files = [file for file in own.overlays if is_sibling or file not in other.overlays]
        is_apart = may_be_on_different_clusters(own.environment, other.environment)
        name = "other names of " * is_sibling + other.environment.key
        for mine, theirs in _iter_overlaps(own.resources, other.resources):
            is_invited = is_apart or _is_shared_in(theirs, {*other.overlays} - {*own.overlays})
            is_new = mine.is_new or theirs.is_new
            is_reported = not reported.isdisjoint({(mine.identity, False), (mine.identity, is_new)})
            if not is_reported and not _may_share(mine, own_files, is_invited):
                reported.add((mine.identity, is_new))
                problem = f"{own.environment.display_name} would share the {mine.noun} with {name}"
                if mine.identity != theirs.identity:  # one folder contains the other
                    problem += f", which has the {theirs.noun}"
                text = f"{problem}: in {place}, {_choose_remedy(mine.kind, is_sibling)}"
                yield IsolationFault(mine.location, text, is_new)


def _choose_remedy(kind: ResourceKind, is_sibling: bool) -> str:
    if is_sibling and kind is ResourceKind.PORT:  # all names of a pattern have one overlay
        return "write `ports: !reset []`, and give it a host name with ${SKEP_ENV}"
    return _REMEDIES[kind]


def _may_share(resource: Resource, own_files: Collection[str], is_invited: bool) -> bool:
    """Return whether sharing is deliberate.

    An overlay may be a copy of another, so repeating an address or a place of data is not enough.
    is_invited: the other environment has declared the sharing, or may be on another cluster.
    """
    if resource.is_default or _is_shared_in(resource, own_files):
        return True
    is_repeated = resource.location.file in own_files
    return is_repeated and (is_invited or resource.kind is ResourceKind.SETTING)


def _is_shared_in(resource: Resource, files: Collection[str]) -> bool:
    return resource.shared_at is not None and resource.shared_at.file in files


def _iter_overlaps(
    own: Sequence[Resource], others: Sequence[Resource]
) -> Iterator[tuple[Resource, Resource]]:
    by_identity: dict[Hashable, list[Resource]] = {}
    for resource in others:
        by_identity.setdefault(resource.identity, []).append(resource)
    folders = [(r.identity, r) for r in others if isinstance(r.identity, PurePath)]
    for mine in own:
        matches = [*by_identity.get(mine.identity, ())]
        if isinstance(path := mine.identity, PurePath):
            matches += (r for other, r in folders if path in other.parents)
            # Without its variable, `/srv/$TIER` would seem to contain every environment's folder.
            matches += (
                r
                for other, r in folders
                if other in path.parents and not (r.is_passive or r.is_guess)
            )
        yield from ((mine, r) for r in matches if not (mine.is_passive and r.is_passive))
