"""The builds of `skep stack plan` and `deploy`, and their place in the request.

Until an image is built, its services have a *placeholder* digest, which depends only on the build's
inputs. So a plan needs no build, and its id changes with the source.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial

from msgspec.structs import replace

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.v0_5 import (
    DEPENDENT_BUILDS,
    GUESSES_ABOUT_BUILDS,
    OVERRIDDEN_SECRET_FILES,
)
from skep.api.errors import SkepError
from skep.api.labels.table.services import BUILT_DATABASE
from skep.api.references import parse_normalized
from skep.api.types.deploys.stacks import StackDefaults, StackDeployRequest, StackPlan, StackSpec
from skep.api.types.services import ServiceSpec
from skep.client.builds.core.outline import Program
from skep.client.builds.order import order_builds
from skep.client.builds.outdated import compute_inputs, select_outdated
from skep.client.builds.plan import (
    BuildGroup,
    PendingBuild,
    fetch_build_plans,
    get_reference,
    group_services,
    pin_service,
    with_flags,
)
from skep.client.compose.core.builds import BuildDefinition, ServiceBuild, with_unused_secret_files
from skep.client.compose.core.report import ComposeError
from skep.client.connection.api_client import ApiClient
from skep.client.connection.node import is_change_disabled
from skep.client.deploy.comment import CommentDraft
from skep.client.deploy.images import ImageLookup
from skep.client.deploy.options import DeployOptions, ImageOptions
from skep.client.deploy.send import Sender, downgrade_busy_error, fetch_plan
from skep.client.output.terminal import print_warnings


@dataclass(slots=True)
class StackBuilds:
    """The outcome of planning a stack's builds.

    pinned:  the services that keep an image from an earlier build.
    notes:   lines that say why an image is not built.
    keeps_images:  --no-build has kept an image without a look at its source.
    programs:  the outline of each service's Dockerfile, if it was read.
    """

    pending: list[PendingBuild] = field(default_factory=list)
    pinned: list[ServiceSpec] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    keeps_images: bool = False
    programs: dict[str, Program] = field(default_factory=dict)

    def list_services(self) -> list[ServiceSpec]:
        """Return all services with built images; those that wait have their placeholder."""
        return [*self.pinned, *(s for b in self.pending for s in b.pin())]

    def describe(self, plan: StackPlan) -> StackPlan:
        """Return a plan that lists the builds, and shows their placeholders as `(to be built)`."""
        placeholders = [f"@{build.placeholder}" for build in self.pending]

        def reword(text: str) -> str:
            for placeholder in placeholders:
                text = text.replace(placeholder, " (to be built)")
            return text

        changes = [
            replace(c, Fields=[replace(f, New=f.New and reword(f.New)) for f in c.Fields])
            for c in plan.Changes
        ]
        phases = [replace(phase, Images=[*map(reword, phase.Images)]) for phase in plan.Phases]
        summaries = [build.summarize() for build in self.pending if not build.reuse]
        return replace(
            plan,
            Changes=changes,
            Phases=phases,
            Builds=summaries,
            Warnings=[*map(reword, plan.Warnings)],
            Errors=[*map(reword, plan.Errors)],
        )


def plan_builds(
    api: ApiClient,
    options: ImageOptions,
    stack: StackSpec,
    builds: Mapping[str, ServiceBuild],
    lookup: ImageLookup,
    defaults: StackDefaults,
) -> StackBuilds:
    """Decide what to build, without building or uploading anything. Errors: SkepError."""

    @cache
    def keeps_old(change: BehaviorChange) -> bool:
        return not defaults.includes(change) and is_change_disabled(api, change)

    def adapt(definition: BuildDefinition) -> BuildDefinition:
        if definition.unused_files and keeps_old(OVERRIDDEN_SECRET_FILES):
            definition = with_unused_secret_files(definition)
        return with_flags(definition, pull=options.pull, no_cache=options.no_cache)

    result = StackBuilds()
    declared = {
        n: dataclasses.replace(b, definition=adapt(b.definition)) for n, b in builds.items()
    }
    active = {name: build for name, build in declared.items() if build.is_active}
    builds = _drop_registry_images(options, stack, active, lookup, result.notes)
    definitions = {name: build.definition for name, build in builds.items()}
    groups = group_services(stack.Services, definitions) if builds else []
    if groups and options.build is False:
        _keep_deployed_images(api, stack.Name, groups, builds, result)
    elif groups:
        print_warnings(dict.fromkeys(text for build in builds.values() for text in build.warnings))
        if errors := dict.fromkeys(text for build in builds.values() for text in build.errors):
            raise ComposeError("\n".join(errors))
        spare = {name: build for name, build in declared.items() if name not in builds}
        find = partial(_find_in_registry, options, lookup, spare)
        sources = order_builds(groups, spare, find, links_images=not keeps_old(DEPENDENT_BUILDS))
        result.programs = {s.Name: group.program for group in sources for s in group.services}
        plans = fetch_build_plans(api, stack.Name, [*sources], compute_inputs(sources))
        for group, plan in zip(sources, plans, strict=True):
            is_labelled = any(BUILT_DATABASE.is_set(b.Records) for b in plan.Deployed.values())
            if group.database and not is_labelled and keeps_old(GUESSES_ABOUT_BUILDS):
                group.database = ""
        result.pending, result.pinned = select_outdated(sources, plans)
        print_warnings(dict.fromkeys(text for b in result.pending for text in b.source.warnings))
        print_warnings(_iter_unlinked_images(result.pending))
        if not options.build:
            print_warnings(dict.fromkeys(_iter_ignored_images(lookup, builds, result.pending)))
    return result


def build_images(
    sender: Sender,
    options: DeployOptions,
    request: StackDeployRequest,
    builds: StackBuilds,
    comment: CommentDraft,
) -> StackDeployRequest:
    """Run the builds, and return the request with their images. Errors: SkepError.

    The request is planned first, so that a deploy that would be refused builds nothing.
    """
    from skep.client.builds.run import run_builds  # noqa: PLC0415 - only builds need threads

    check_plan(sender, options, request, builds)
    comment.is_building = True  # stays set if a build fails
    results = run_builds(sender.api, options.wait, options.images.docker_config_dir, builds.pending)
    comment.is_building = False
    services = (s for b, r in zip(builds.pending, results, strict=True) for s in b.pin(r))
    built = replace(request, Spec=with_services(request.Spec, services))
    if not request.PlanID:
        return built
    # The user's plan has placeholders. If that plan still holds after the one with real digests
    # was made, both describe the same change, and the managers can check the latter.
    built = replace(built, PlanID=fetch_plan(sender.api, built).ID)
    check_plan(sender, options, request, builds)
    return built


def check_plan(
    sender: Sender, options: DeployOptions, request: StackDeployRequest, builds: StackBuilds
) -> None:
    """Stop a request that the managers would refuse, before any costly step. Errors: SkepError."""
    plan = builds.describe(downgrade_busy_error(fetch_plan(sender.api, request), options))
    stack = request.Spec.Name
    if plan.Errors:
        raise SkepError("\n  ".join([f"stack {stack} was not changed:", *plan.Errors]))
    if request.PlanID not in ("", plan.ID):
        raise SkepError(
            f"stack {stack}, its file or its source has changed since plan {request.PlanID}: "
            "plan again"
        )
    sender.confirm_hazards(plan)


def with_services(stack: StackSpec, services: Iterable[ServiceSpec]) -> StackSpec:
    """Return a stack in which these services replace those with the same names."""
    by_name = {service.Name: service for service in services}
    return replace(stack, Services=[by_name.get(s.Name, s) for s in stack.Services])


def _drop_registry_images(
    options: ImageOptions,
    stack: StackSpec,
    builds: Mapping[str, ServiceBuild],
    lookup: ImageLookup,
    notes: list[str],
) -> dict[str, ServiceBuild]:
    """Return the builds without those whose image a registry provides, as with Compose."""
    candidates = [
        service
        for service in stack.Services
        if service.Name in builds and builds[service.Name].prefers_registry and not options.build
    ]
    if options.resolve_image == "never":
        provided, reason = candidates, "--resolve-image is never"
    else:
        provided = lookup.select_in_registry(replace(stack, Services=candidates))
        reason = "it comes from its registry"
    for image in dict.fromkeys(get_reference(service).familiar for service in provided):
        notes.append(f"Not building {image}, since {reason}: --build builds it.")
    names = {service.Name for service in provided}
    return {name: build for name, build in builds.items() if name not in names}


def _keep_deployed_images(
    api: ApiClient,
    stack: str,
    groups: Sequence[BuildGroup],
    builds: Mapping[str, ServiceBuild],
    result: StackBuilds,
) -> None:
    """Apply --no-build. A service whose `image` was never built is deployed by that name."""
    plans = fetch_build_plans(api, stack, groups, [""] * len(groups))
    for group, plan in zip(groups, plans, strict=True):
        for service in group.services:
            if (deployed := plan.Deployed.get(service.Name)) is not None:
                result.pinned.append(pin_service(service, deployed))
                result.keeps_images = True
                result.notes.append(f"Not building for {service.Name}, which keeps its image.")
            elif service.Name in builds and not builds[service.Name].has_image:
                raise SkepError(f"service {service.Name} has no image yet: leave out --no-build")


def _find_in_registry(
    options: ImageOptions, lookup: ImageLookup, builds: Mapping[str, ServiceBuild], service: str
) -> str:
    """Return the registry's image that replaces a service's build, or ""."""
    build = builds[service]
    if not build.prefers_registry or options.build:
        return ""
    if options.resolve_image == "never" or "@" in build.image:
        return build.image
    digest = lookup.find_digest(service, build.image, in_registry=True)
    return digest and f"{build.image}@{digest}"


def _iter_unlinked_images(pending: Sequence[PendingBuild]) -> Iterator[str]:
    for build in pending:
        for image in build.group.unlinked:
            name = parse_normalized(image).familiar.removesuffix(":latest")
            yield (
                f"the build of {build.name} uses {name}, but does not wait for this deploy's "
                f'build of it: add `additional_contexts: {{"{name}": "service:SERVICE"}}`'
            )


def _iter_ignored_images(
    lookup: ImageLookup, builds: Mapping[str, ServiceBuild], pending: Sequence[PendingBuild]
) -> Iterator[str]:
    """Warn of the nodes' images that Compose would run instead of building. They may be stale."""
    for name in (service.Name for build in pending for service in build.services):
        build = builds.get(name)
        if (
            build
            and build.prefers_registry
            and lookup.find_digest(name, build.image, in_registry=False)
        ):
            yield (
                f"a node has an image {build.image}, but the deploy builds its own, with only the "
                "file's `args`: write `pull_policy: build` to confirm; to run the node's image, "
                "remove `build`, or deploy with --no-build before the first build"
            )
