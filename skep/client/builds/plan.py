"""Group the services of a stack by their builds, and pin them to the built images."""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.table.services import BUILT_DATABASE, BUILT_FILES, BUILT_FROM, BUILT_WITH
from skep.api.references import Reference, parse_normalized
from skep.api.types.deploys.stack_builds import (
    PROMOTED_PREFIX,
    UNKNOWN_SOURCE,
    BuildConsumer,
    BuildPlanRequest,
    BuildQuery,
    BuildStart,
    BuildSucceeded,
    DeployedBuild,
    PlannedBuild,
    format_built_files,
    format_built_from,
)
from skep.api.types.deploys.stacks import StackBuild
from skep.api.types.nodes import Platform
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement
from skep.client.builds.core.outline import Program
from skep.client.builds.source import BuildSource
from skep.client.compose.core.build_schema import IMAGE_SCHEME, SERVICE_SCHEME
from skep.client.compose.core.builds import BuildDefinition
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path


class _SwarmInfo(Struct, frozen=True):
    NodeID: str = ""


class _Info(Struct, frozen=True):
    Swarm: _SwarmInfo = _SwarmInfo()


@dataclass(slots=True, eq=False)
class BuildGroup:
    """The services that share a build; none for a base in an inactive profile.

    bases:     the build, or the registry's image, behind each source that is another service's.
    rivals:    the full names of the deploy's other built images.
    unlinked:  those that the build uses by name, but at an older level does not wait for.
    database:  the image of the database server that the build extends.
    program:   the base and the settings that its Dockerfile gives the image.
    node_ids:  the nodes that have its base image, if no registry does.
    """

    definition: BuildDefinition
    services: list[ServiceSpec]
    repository: str
    program: Program = field(default_factory=Program)
    bases: dict[str, BuildGroup | str] = field(default_factory=dict)
    rivals: list[str] = field(default_factory=list)
    unlinked: list[str] = field(default_factory=list)
    database: str = ""
    node_ids: list[str] = field(default_factory=list)

    @property
    def built_bases(self) -> list[BuildGroup]:
        """The builds that must precede this build."""
        return [*dict.fromkeys(b for b in self.bases.values() if isinstance(b, BuildGroup))]

    def list_records(self, plan: PlannedBuild, files: str) -> dict[str, str]:
        """Return the labels that describe the image, given the value of `skep.built-files`."""
        records = {BUILT_DATABASE.name: self.database, BUILT_FILES.name: files}
        return {key: text for key, text in records.items() if text and plan.AcceptsRecords}


@dataclass(slots=True)
class PendingBuild:
    """A build that a deploy must run, and the services that wait for its image.

    reuse:              the current image of a base, which is built only if the node lacks it.
    is_source_covered:  `plan.Source` covers all files that the build has read.
    """

    group: BuildGroup
    source: BuildSource
    plan: PlannedBuild
    services: list[ServiceSpec]
    reason: str
    reuse: str = ""
    is_source_covered: bool = True

    @property
    def repositories(self) -> list[str]:
        """The repositories in which the image gets its retention tag."""
        names = [*dict.fromkeys(get_reference(s).familiar_name for s in self.services)]
        return names or [self.group.repository]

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

    def to_start(self, built: Mapping[BuildGroup, str]) -> BuildStart:
        """Return the request for the node, given the pinned images of the finished builds."""
        definition = self.source.definition
        pins = {
            source: str(parse_normalized(b if isinstance(b, str) else built[b]).with_default_tag())
            for source, b in self.group.bases.items()
        }
        contexts = {
            name: IMAGE_SCHEME + pins[source] if source.startswith(SERVICE_SCHEME) else source
            for name, source in definition.settings.NamedContexts.items()
        }
        images = {
            pin if source.startswith(SERVICE_SCHEME) else source.removeprefix(IMAGE_SCHEME): pin
            for source, pin in pins.items()
            if "@" in pin
        }
        containers = filter(None, (s.TaskTemplate.ContainerSpec for s in self.services))
        return BuildStart(
            Settings=replace(definition.settings, NamedContexts=contexts),
            Platforms=self.plan.Platforms,
            Dockerfile=self.source.dockerfile,
            Contexts=self.source.contexts,
            Secrets=dict(definition.secrets),
            Images=dict.fromkeys(self.group.rivals, "") | images,
            Reuse=self.reuse,
            VolumePaths=sorted(
                {m.Target for c in containers for m in c.Mounts if m.Type == "volume"}
            ),
        )

    def pin(self, result: BuildSucceeded | None = None) -> list[ServiceSpec]:
        """Return the services with the built image; before the build, with its placeholder."""
        digest = result.Digest if result else self.placeholder
        source = self.plan.Source if self.is_source_covered else UNKNOWN_SOURCE
        parts = dict.fromkeys(tuple(text.split("/")[:2]) for text in self.plan.Platforms)
        image = DeployedBuild(
            Digest=digest,
            Label=format_built_from(source, digest),
            Platforms=[Platform(OS=system, Architecture=machine) for system, machine in parts],
        )
        pinned = []
        for service in self.services:
            known = self.plan.Deployed.get(service.Name, image).Records
            files = format_built_files(result.Files) if result else BUILT_FILES.read(known)
            records = self.group.list_records(self.plan, files)
            if self.plan.Settings:
                records[BUILT_WITH.name] = self.plan.Settings
            pinned.append(pin_service(service, replace(image, Records=records)))
        return pinned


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
    labels = {**image.Records, **service.Labels, BUILT_FROM.name: image.Label}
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
            groups.append(BuildGroup(definition, [], get_reference(service).familiar_name))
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
            Settings=dict(group.definition.digests),
            Bases=[*map(groups.index, group.built_bases)],
            NodeIDs=group.node_ids,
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
        name = next(service.Name for group in groups for service in group.services)
        raise SkepError(
            f"service {name} has `build`, which needs Skep 0.4.0 on the "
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
    if deployed is None:
        return "it has not been built yet"
    if deployed.Label.startswith(PROMOTED_PREFIX):
        return "its source cannot be compared with a promoted image"
    if deployed.HasOtherKey:
        return "its source cannot be compared after a rotation of the root CA"
    if not deployed.IsCurrent:
        return "its source or platforms have changed"
    return explain_forced_build(source) or ("" if deployed.IsAvailable else "no node has its image")


def explain_forced_build(source: BuildSource) -> str:
    """Return why an unchanged source may give another image; "" if it does not."""
    settings = source.definition.settings
    if settings.NoCache or settings.Pull:
        return "the cache is not used" if settings.NoCache else "its base images are pulled again"
    return "its remote context may have changed" if source.may_change_unseen else ""
