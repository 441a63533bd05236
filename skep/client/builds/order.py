"""Order a deploy's builds, so that each follows the builds whose images it uses (its *bases*)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized
from skep.client.builds.core.outline import normalize_source, read_outline, to_image_source
from skep.client.builds.plan import BuildGroup, get_reference
from skep.client.builds.source import BuildSource, read_source
from skep.client.compose.core.build_schema import IMAGE_SCHEME, SERVICE_SCHEME
from skep.client.compose.core.builds import ServiceBuild
from skep.client.compose.core.report import ComposeError


def order_builds(
    groups: Sequence[BuildGroup],
    spare: Mapping[str, ServiceBuild],
    find_in_registry: Callable[[str], str],
    *,
    links_images: bool = True,
) -> dict[BuildGroup, BuildSource]:
    """Link the groups to their bases, and return their sources, bases first. Errors: SkepError.

    spare:             the builds that no service needs for itself, by their service's name.
    find_in_registry:  returns the registry's image that replaces a spare build, or "".
    links_images:      if False, only `service:` links builds, and an image's name does not.
    """
    index = _BuildIndex(groups, spare, find_in_registry)
    sources, queue = {}, [*groups]
    for group in queue:
        if group in sources:
            continue
        sources[group], settings = read_source(group.definition), group.definition.settings
        outline = read_outline(sources[group].dockerfile or b"", settings)
        group.program = outline.program
        for name in sorted(
            {*outline.sources, *map(normalize_source, settings.NamedContexts.values())}
        ):
            if not (links_images or name.startswith(SERVICE_SCHEME)):
                if (image := name.removeprefix(IMAGE_SCHEME)) in index.list_other_images(group):
                    group.unlinked.append(image)
            elif base := index.find(name, group):
                group.bases[name] = base
        group.rivals = index.list_other_images(group) if links_images else []
        queue += group.built_bases
    ordered = _sort([*sources])
    for group in ordered:
        program = group.program
        base = group.bases.get(program.base, program.base)
        image = base.database if isinstance(base, BuildGroup) else base.removeprefix(IMAGE_SCHEME)
        if to_image_source(image) and program.starts_database(image):
            group.database = parse_normalized(image).familiar_name
    return {group: sources[group] for group in ordered}


def _sort(groups: Sequence[BuildGroup]) -> list[BuildGroup]:
    try:
        return [*TopologicalSorter({group: group.built_bases for group in groups}).static_order()]
    except CycleError as error:
        cycle = " -> ".join(group.repository for group in reversed(error.args[1]))
        raise InvalidArgument(
            f"these builds need each other's images: {cycle}; move their common part to a new build"
        ) from None


class _BuildIndex:
    """Finds a build by `service:NAME` or by `docker-image://NAME`."""

    def __init__(
        self,
        groups: Sequence[BuildGroup],
        spare: Mapping[str, ServiceBuild],
        find_in_registry: Callable[[str], str],
    ) -> None:
        self._spare = spare
        self._find_in_registry = find_in_registry
        self._groups = [*groups]
        self._active: dict[str, set[BuildGroup]] = defaultdict(set)
        self._spare_names: dict[str, list[str]] = defaultdict(list)
        for group in groups:
            for service in group.services:
                self._active[SERVICE_SCHEME + service.Name].add(group)
                self._active[f"{IMAGE_SCHEME}{get_reference(service)}"].add(group)
        for name, build in spare.items():
            for source in filter(None, (SERVICE_SCHEME + name, to_image_source(build.image))):
                self._spare_names[source].append(name)

    def find(self, source: str, user: BuildGroup) -> BuildGroup | str:
        """Return the build or the registry's image behind a source; "" if it is no service's."""
        matches: set[BuildGroup | str] = {*self._active.get(source, ())}
        matches = matches or {*map(self._activate, self._spare_names.get(source, ()))}
        if user in matches and source.startswith(IMAGE_SCHEME):
            return ""  # the build extends a foreign image, and keeps its name
        if len(matches) > 1:
            raise InvalidArgument(
                f"the build of {user.repository} uses {source.removeprefix(IMAGE_SCHEME)}, and "
                "several different builds have this name: give each of them its own `image`"
            )
        return next(iter(matches), "")

    def list_other_images(self, group: BuildGroup) -> list[str]:
        """Return the full names of the images that only other groups build."""
        return [
            source.removeprefix(IMAGE_SCHEME)
            for source, groups in self._active.items()
            if source.startswith(IMAGE_SCHEME) and group not in groups
        ]

    def _activate(self, name: str) -> BuildGroup | str:
        if image := self._find_in_registry(name):
            return image
        build = self._spare[name]
        if build.errors:
            raise ComposeError("\n".join(build.errors))
        group = next((g for g in self._groups if g.definition == build.definition), None)
        if group is None:
            group = BuildGroup(build.definition, [], parse_normalized(build.image).familiar_name)
            self._groups.append(group)
        return group
