"""Decide which services of a stack need a build, and pin the others to their built images."""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.table.services import BUILT_FROM
from skep.api.references import Reference, parse_normalized
from skep.api.types.nodes import Platform
from skep.api.types.services import ServiceSpec
from skep.api.types.stack_builds import (
    UNKNOWN_SOURCE,
    BuildConsumer,
    BuildPlanRequest,
    BuildQuery,
    DeployedBuild,
    PlannedBuild,
    format_built_from,
)
from skep.api.types.stacks import StackBuild
from skep.api.types.tasks import Placement
from skep.client.builds.source import BuildSource
from skep.client.compose.core.builds import BuildDefinition
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path


class _SwarmInfo(Struct, frozen=True):
    NodeID: str = ""


class _Info(Struct, frozen=True):
    Swarm: _SwarmInfo = _SwarmInfo()


@dataclass(frozen=True, slots=True)
class BuildGroup:
    """The services that share a build."""

    definition: BuildDefinition
    services: list[ServiceSpec]


@dataclass(slots=True)
class PendingBuild:
    """A build that a deploy must run, and the services that wait for its image.

    is_source_covered:  `plan.Source` covers all files that the build has read.
    """

    source: BuildSource
    plan: PlannedBuild
    services: list[ServiceSpec]
    reason: str
    is_source_covered: bool = True

    @property
    def repositories(self) -> list[str]:
        """The repositories in which the image gets its retention tag."""
        return [*dict.fromkeys(get_reference(s).familiar_name for s in self.services)]

    @property
    def name(self) -> str:
        """The build's name in messages."""
        return self.repositories[0]

    @property
    def placeholder(self) -> str:
        """The digest that stands for the image in a plan. It changes with the inputs."""
        return f"sha256:{hashlib.sha256(self.plan.Source.encode()).hexdigest()}"

    def summarize(self) -> StackBuild:
        """Return which images are built, for which platforms, where, and why."""
        return StackBuild(
            Repositories=self.repositories,
            Services=[service.Name for service in self.services],
            Platforms=self.plan.Platforms,
            Node=self.plan.Node,
            Reason=self.reason,
        )

    def pin(self, digest: str) -> list[ServiceSpec]:
        """Return the services with the built image."""
        source = self.plan.Source if self.is_source_covered else UNKNOWN_SOURCE
        parts = dict.fromkeys(tuple(text.split("/")[:2]) for text in self.plan.Platforms)
        image = DeployedBuild(
            Digest=digest,
            Label=format_built_from(source, digest),
            Platforms=[Platform(OS=system, Architecture=machine) for system, machine in parts],
        )
        return [pin_service(service, image) for service in self.services]


def get_reference(service: ServiceSpec) -> Reference:
    """Return the name of a service's image, with its tag."""
    assert service.TaskTemplate.ContainerSpec is not None
    return parse_normalized(service.TaskTemplate.ContainerSpec.Image).with_default_tag()


def pin_service(service: ServiceSpec, image: DeployedBuild) -> ServiceSpec:
    """Return a service with a built image's digest, platforms and label."""
    template = service.TaskTemplate
    assert template.ContainerSpec is not None
    name = f"{get_reference(service).familiar}@{image.Digest}"
    template = replace(
        template,
        ContainerSpec=replace(template.ContainerSpec, Image=name),
        Placement=replace(template.Placement or Placement(), Platforms=image.Platforms),
    )
    labels = {**service.Labels, BUILT_FROM.name: image.Label}
    return replace(service, Labels=labels, TaskTemplate=template)


def group_services(
    services: Sequence[ServiceSpec], definitions: Mapping[str, BuildDefinition]
) -> list[BuildGroup]:
    """Group services by their build. A service without one joins the build of its image.

    Errors:  InvalidArgument.
    """
    groups: list[BuildGroup] = []
    for service in services:
        if (definition := definitions.get(service.Name)) is None:
            continue
        if get_reference(service).digest:
            raise InvalidArgument(
                f"service {service.Name} cannot be built, since its image names a digest"
            )
        if not any(group.definition == definition for group in groups):
            groups.append(BuildGroup(definition, []))
        next(group for group in groups if group.definition == definition).services.append(service)
    names = [{*map(get_reference, group.services)} for group in groups]
    for service in services:
        if service.Name not in definitions:
            image = get_reference(service)
            matches = [group for group, own in zip(groups, names, strict=True) if image in own]
            if len(matches) > 1:
                raise InvalidArgument(
                    f"service {service.Name} runs {image.familiar}, and several different builds "
                    "have this name: give each of them its own `image`"
                )
            for group in matches:
                group.services.append(service)
    return groups


def with_flags(definition: BuildDefinition, *, pull: bool, no_cache: bool) -> BuildDefinition:
    """Return a definition with --pull and --no-cache applied."""
    settings = definition.settings
    settings = replace(settings, Pull=settings.Pull or pull, NoCache=settings.NoCache or no_cache)
    return dataclasses.replace(definition, settings=settings)


def fetch_build_plans(
    api: ApiClient, stack: str, groups: Sequence[BuildGroup], digests: Sequence[str]
) -> list[PlannedBuild]:
    """Ask a manager for each build's node, platforms and deployed images. Errors: SkepError."""
    queries = [
        BuildQuery(
            Inputs=digest,
            Platforms=[*group.definition.platforms],
            Services=[
                BuildConsumer(
                    Name=service.Name,
                    Repository=get_reference(service).name,
                    Constraints=(service.TaskTemplate.Placement or Placement()).Constraints,
                )
                for service in group.services
            ],
        )
        for group, digest in zip(groups, digests, strict=True)
    ]
    path = api_path("stacks", stack, "builds", "plan")
    request = BuildPlanRequest(Builds=queries, NodeID=_fetch_node_id(api))
    try:
        return api.post(path, list[PlannedBuild], body=request)
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.NOT_FOUND:
            raise
        raise SkepError(
            f"service {groups[0].services[0].Name} has `build`, which needs Skep 0.4.0 on the "
            "managers: upgrade them, or build and push the image, and name it as `image`"
        ) from error


def _fetch_node_id(api: ApiClient) -> str:
    """Return the id of the connected node; "" if the user may not see it."""
    try:
        return api.get("/info", _Info).Swarm.NodeID
    except ErrorResponse:
        return ""


def explain_build(source: BuildSource, deployed: DeployedBuild | None) -> str:
    """Return why a service needs a build; "" if it can keep the deployed image."""
    settings = source.definition.settings
    if deployed is None:
        return "it has not been built yet"
    if deployed.HasOtherKey:
        return "its source cannot be compared after a rotation of the root CA"
    if not deployed.IsCurrent:
        return "its source or platforms have changed"
    if settings.NoCache or settings.Pull:
        return "the cache is not used" if settings.NoCache else "its base images are pulled again"
    if source.may_change_unseen:
        return "its remote context may have changed"
    return "" if deployed.IsAvailable else "no node has its image"
