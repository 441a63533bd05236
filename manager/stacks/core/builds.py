"""Plan the builds of a deploy: their platforms, their nodes, and the images that are current."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec import json
from msgspec.structs import replace

from manager.scheduler.core.constraint import is_met, parse_constraints
from manager.scheduler.core.filters import normalize_architecture
from manager.scheduler.core.scopes import may_run_on
from manager.stacks.rules import read_rules
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.queries.node_status import assume_registered, get_node_name
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.stacks import list_services
from skep.api.errors import InvalidArgument
from skep.api.labels.table.services import BUILD_RECORD_KEYS, BUILT_FROM
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.deploys.stack_builds import (
    UNKNOWN_SOURCE,
    BuildConsumer,
    BuildPlanRequest,
    BuildQuery,
    BuiltSettings,
    DeployedBuild,
    PlannedBuild,
    format_built_from,
)
from skep.api.types.nodes import NodeAvailability, NodeState, has_engine
from skep.api.types.tasks import Placement
from skep.api.wire_version import supported_version

ImageCheck = Callable[[str, str], bool]
"""Tests whether a node can serve the image with this repository and digest."""

_MAX_SERVICES: Final = 200
_MAX_PLATFORMS: Final = 32
_SOURCE_DIGITS: Final = 32
_KEY_DIGITS: Final = 8
_SETTING_DIGITS: Final = 12
_MAX_SETTINGS: Final = 20_000
_BUILDER_WIRE_VERSION: Final = 3  # release 0.4.0
_BASES_WIRE_VERSION: Final = 4  # release 0.5.0
_ARM_PLATFORMS: Final = {"armv6l": "arm/v6", "armv7l": "arm/v7"}


def plan_builds(
    view: View, stack: str, request: BuildPlanRequest, is_available: ImageCheck
) -> list[PlannedBuild]:
    """Return the plan of each build. Errors: InvalidArgument."""
    if sum(len(query.Services) or 1 for query in request.Builds) > _MAX_SERVICES:
        raise InvalidArgument(f"a deploy builds for at most {_MAX_SERVICES} services")
    if any(len(query.Platforms) > _MAX_PLATFORMS for query in request.Builds):
        raise InvalidArgument(f"a build has at most {_MAX_PLATFORMS} platforms")
    if sum(len(query.Settings) for query in request.Builds) > _MAX_SETTINGS:
        raise InvalidArgument(f"a deploy's builds have at most {_MAX_SETTINGS} settings")
    for number, query in enumerate(request.Builds):
        if len(query.Bases) > number or not all(0 <= base < number for base in query.Bases):
            raise InvalidArgument("the bases of a build must precede it")
    scope = find_stack_scope(view, stack)
    # Nodes that are down or paused count, so that the image runs there when they return.
    nodes = [
        assume_registered(node)
        for node in view.nodes
        if node.description.Platform.Architecture
        and has_engine(node.description)
        and node.spec.Availability != NodeAvailability.DRAIN
        and (scope is None or may_run_on(scope, node))
    ]
    plans = [_plan_build(view, stack, query, nodes, is_available) for query in request.Builds]
    plans = _add_base_platforms(request.Builds, plans)
    for members in _list_connected_builds(request.Builds):
        # A build reads its bases from its own node's store.
        version = _BASES_WIRE_VERSION if len(members) > 1 else _BUILDER_WIRE_VERSION
        capable = [node for node in nodes if supported_version(node.description) >= version]
        for node_ids in filter(None, (request.Builds[number].NodeIDs for number in members)):
            # If none of them may build, the builder's own error names the missing image.
            capable = [n for n in capable if n.id in node_ids and _may_build(n)] or capable
        platforms = {platform for number in members for platform in plans[number].Platforms}
        builder = _choose_builder(capable, platforms, stack, request.NodeID)
        for number in members:
            plans[number] = _with_builder(view, plans[number], builder, version)
    return plans


def _add_base_platforms(
    queries: Sequence[BuildQuery], plans: Sequence[PlannedBuild]
) -> list[PlannedBuild]:
    """Give each base the platforms of the builds that use it, within its own limits."""
    platforms = [set(plan.Platforms) for plan in plans]
    for number in reversed(range(len(queries))):
        architectures = {*map(_get_architecture, platforms[number])}
        for base in queries[number].Bases:
            allowed = queries[base].Platforms
            matching = [p for p in allowed if _get_architecture(p) in architectures]
            # Without a match, the Dockerfile may select the base by `FROM --platform`.
            platforms[base].update(matching or allowed or platforms[number])
    return [replace(p, Platforms=sorted(own)) for p, own in zip(plans, platforms, strict=True)]


def _list_connected_builds(queries: Sequence[BuildQuery]) -> list[set[int]]:
    components: list[set[int]] = []
    for number, query in enumerate(queries):
        joined = {number}.union(*(c for c in components if c.intersection(query.Bases)))
        components = [*(c for c in components if c.isdisjoint(joined)), joined]
    return components


def _with_builder(
    view: View, plan: PlannedBuild, builder: Node | None, version: int
) -> PlannedBuild:
    if builder is not None:
        return replace(plan, NodeID=builder.id, Node=get_node_name(view, builder.id))
    release = "0.5.0" if version == _BASES_WIRE_VERSION else "0.4.0"
    return replace(
        plan,
        Problem=f"no node can build: it must be ready and active, run release {release} or later, "
        "and be allowed for the stack's scope",
    )


def _plan_build(
    view: View,
    stack: str,
    query: BuildQuery,
    nodes: Sequence[Node],
    is_available: ImageCheck,
) -> PlannedBuild:
    source = _compute_source(view, stack, query.Inputs)
    services, rules = list_services(view, stack), read_rules(view, stack)
    platforms: set[str] = set()
    deployed, problem = {}, ""
    for consumer in query.Services:
        constraints = parse_constraints(consumer.Constraints)
        # If no node fits, the stack's own plan explains why, unless the service has no replicas.
        targets = [node for node in nodes if is_met(constraints, node)] or nodes
        available = {*map(_get_platform, targets)}
        architectures = {*map(_get_architecture, available)}
        needed = {p for p in query.Platforms if _get_architecture(p) in architectures}
        if query.Platforms and available and not needed:
            problem = (
                f"service {consumer.Name} is limited to {', '.join(query.Platforms)}, but its "
                f"nodes are {', '.join(sorted(available))}: change `platform` or `platforms`"
            )
        platforms |= needed or available
        if found := _find_deployed(services, consumer, source, needed or available):
            is_held = is_available(consumer.Repository, found.Digest)
            deployed[consumer.Name] = replace(found, IsAvailable=is_held)
    return PlannedBuild(
        Source=source,
        Platforms=sorted(platforms),
        Problem=problem,
        Deployed=deployed,
        HasBases=bool(query.Bases),
        AcceptsRecords=rules.stores_build_records,
        Settings=_format_settings(view, query.Settings) if rules.stores_build_settings else "",
    )


def _compute_source(view: View, stack: str, inputs: str) -> str:
    """Return a keyed digest, so that readers of the label cannot test guesses of arguments.

    Its first digits depend only on the key.
    """
    digest = _sign(view, f"build\0{stack}\0{inputs}")
    return (_sign(view, "build key")[:_KEY_DIGITS] + digest)[:_SOURCE_DIGITS]


def _format_settings(view: View, settings: Mapping[str, str]) -> str:
    """Return the value of `skep.built-with`, which is keyed too, but equal in all stacks."""
    digests = {
        name: _sign(view, f"setting\0{name}\0{digest}")[:_SETTING_DIGITS]
        for name, digest in sorted(settings.items())
    }
    record = BuiltSettings(_sign(view, "build key")[:_KEY_DIGITS], digests)
    return json.encode(record).decode() if digests else ""


def _sign(view: View, text: str) -> str:
    key = "".join(cluster.root.key or cluster.root.manager_token for cluster in view.clusters)
    return hmac.new(key.encode(), text.encode(), "sha256").hexdigest()


def _find_deployed(
    services: Sequence[Service], consumer: BuildConsumer, source: str, platforms: set[str]
) -> DeployedBuild | None:
    """Return the service's own built image, unless only another service has a current one."""
    found = {
        service.spec.Name: build
        for service in services
        if (build := _describe_deployed(service, consumer.Repository, source, platforms))
    }
    own = found.get(consumer.Name)
    return next((build for build in (own, *found.values()) if build and build.IsCurrent), own)


def _describe_deployed(
    service: Service, repository: str, source: str, platforms: set[str]
) -> DeployedBuild | None:
    template, label = service.spec.TaskTemplate, BUILT_FROM.read(service.spec.Labels)
    if not label or template.ContainerSpec is None:
        return None
    with suppress(InvalidReference):
        image = parse_normalized(template.ContainerSpec.Image)
        built_source = label.partition(":")[0]
        if image.name == repository and label == format_built_from(built_source, image.digest):
            built = (template.Placement or Placement()).Platforms
            architectures = {normalize_architecture(platform.Architecture) for platform in built}
            is_covered = {*map(_get_architecture, platforms)} <= architectures
            has_other_key = built_source[:_KEY_DIGITS] != source[:_KEY_DIGITS]
            return DeployedBuild(
                Digest=image.digest,
                Label=label,
                Platforms=built,
                IsCurrent=built_source == source and is_covered,
                HasOtherKey=has_other_key and built_source != UNKNOWN_SOURCE,
                Records={k: v for k, v in service.spec.Labels.items() if k in BUILD_RECORD_KEYS},
            )
    return None


def _choose_builder(
    nodes: Sequence[Node], platforms: set[str], stack: str, own_node_id: str
) -> Node | None:
    """Prefer a node that needs no emulation, then the client's node, then always the same one."""
    architectures = {*map(_get_architecture, platforms)}
    return min(
        filter(_may_build, nodes),
        key=lambda node: (
            _get_architecture(_get_platform(node)) not in architectures,
            node.id != own_node_id,
            hashlib.sha256(f"{stack} {node.id}".encode()).digest(),
        ),
        default=None,
    )


def _may_build(node: Node) -> bool:
    is_active = node.spec.Availability == NodeAvailability.ACTIVE
    return is_active and node.status.State == NodeState.READY


def _get_platform(node: Node) -> str:
    machine = node.description.Platform.Architecture
    return f"linux/{_ARM_PLATFORMS.get(machine) or normalize_architecture(machine)}"


def _get_architecture(platform: str) -> str:
    """Return the architecture in `OS/ARCHITECTURE[/VARIANT]`."""
    return normalize_architecture(platform.partition("/")[2].partition("/")[0])
