"""`--from`: deploy the images that another environment runs, in place of builds and lookups."""

from __future__ import annotations

import argparse
from collections.abc import Mapping

from msgspec.structs import replace

from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.types.promotion import PromotionRequest, RunningRelease
from skep.api.types.services import ServiceSpec
from skep.api.types.stack_builds import BuildSettings
from skep.api.types.stacks import StackDeployRequest, StackSpec
from skep.api.types.tasks import Placement
from skep.client.builds.core.promotion import ImageChoice, PromotionRefused, choose_commit
from skep.client.builds.plan import BuildGroup, fetch_build_plans, get_reference, group_services
from skep.client.command import UsageError
from skep.client.commands.project.environments import find_environments, select_environment
from skep.client.commands.stacks.builds import StackBuilds, check_plan
from skep.client.commands.stacks.notes import with_commit
from skep.client.compose.core.builds import BuildDefinition, ServiceBuild
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.node import require_level_support
from skep.client.connection.objects import fetch_if_allowed
from skep.client.connection.resolve import choose_context, resolve_endpoint
from skep.client.output.terminal import print_warning, print_warnings


def plan_promotion(
    api: ApiClient, args: argparse.Namespace, stack: StackSpec, builds: Mapping[str, ServiceBuild]
) -> StackBuilds:
    """Pin all services to the source's images, and set `args.commit` to their commit.

    Nothing is changed. Errors: SkepError.
    """
    if not args.promote_from:  # an unset shell variable must not start a build
        raise UsageError("--from needs the name of an environment or a stack")
    if args.build or args.pull or args.no_cache:
        raise UsageError("--from builds nothing, so it excludes --build, --pull and --no-cache")
    require_level_support(api, CompatibilityLevel.V0_5, "--from")
    release, context = _fetch_source(api, args)
    own = fetch_if_allowed(api, api_path("stacks", stack.Name, "release"), RunningRelease)
    if own is not None and (own.Stack, own.ClusterID) == (release.Stack, release.ClusterID):
        raise UsageError(f"--from names stack {stack.Name} itself")
    if release.Problems:
        raise PromotionRefused(release.Stack, release.Problems)
    checkout = with_commit(StackDeployRequest(Spec=stack), args, "")
    args.commit = choose_commit(release, checkout.Commit or checkout.CheckoutCommit)
    choice = _prepare_choice(api, stack, builds, release, own)
    services = choice.pin_services(stack)
    print_warnings(choice.warnings)
    if release.IsWatched:
        print_warning(f"stack {release.Stack} is still watched, and may yet be rolled back")
    promotion = PromotionRequest(
        From=release.Stack, ClusterID=release.ClusterID, Images=choice.copies
    )
    _send(api, stack.Name, replace(promotion, DryRun=True))
    source = (
        f"revision {release.Revision} of {release.Stack}" if release.Revision else release.Stack
    )
    source += f" in context {context}" if context else ""
    note = f"Taking the images of {source}, from commit {args.commit or '(unknown)'}."
    return StackBuilds(pinned=services, notes=[note], promotion=promotion, source=source)


def copy_images(
    api: ApiClient,
    args: argparse.Namespace,
    request: StackDeployRequest,
    promotion: PromotionRequest,
) -> None:
    """Give the stack the local images, unless its deploy would be refused. Errors: SkepError."""
    if promotion.Images:
        check_plan(api, args, request, StackBuilds())
        _send(api, request.Spec.Name, promotion)


def _send(api: ApiClient, stack: str, promotion: PromotionRequest) -> None:
    api.post(api_path("stacks", stack, "images", "promote"), list[str], body=promotion)


def _fetch_source(api: ApiClient, args: argparse.Namespace) -> tuple[RunningRelease, str]:
    """Return the source's release, and its context if that is not the target's."""
    target, source = select_environment(args), find_environments(args).find(args.promote_from)
    stack, context = source.stack if source else args.promote_from, ""
    try:
        # A source without a context is where `--env SOURCE` would deploy it: on the connection
        # that the user has chosen, and not on the one that only the target declares.
        if (
            source
            and target
            and source.context != target.context
            and (source.context or args.context == target.context)
        ):
            flags = argparse.Namespace(**vars(args) | {"context": source.context, "host": None})
            if (endpoint := resolve_endpoint(flags)) != api.endpoint:
                # SKEP_TOKEN is the target's credential, which another cluster must not get.
                api, context = ApiClient(endpoint), choose_context(flags)
                require_level_support(api, CompatibilityLevel.V0_5, "--from")
        return api.get(api_path("stacks", stack, "release"), RunningRelease), context
    except SkepError as error:
        place = f"in context {context}: " if context else ""
        raise PromotionRefused(stack, [place + error.message]) from error


def _prepare_choice(
    api: ApiClient,
    stack: StackSpec,
    builds: Mapping[str, ServiceBuild],
    release: RunningRelease,
    own: RunningRelease | None,
) -> ImageChoice:
    active = {name: build.definition for name, build in builds.items() if build.is_active}
    groups = group_services([s for s in stack.Services if not get_reference(s).digest], active)
    definitions = {service.Name: group.definition for group in groups for service in group.services}
    # The plan of a build for each service alone names the platforms of that service's nodes.
    singles = [
        BuildGroup(definitions.get(service.Name) or _define_pull(service), [service], "")
        for service in stack.Services
    ]
    plans = fetch_build_plans(api, stack.Name, singles, [""] * len(singles))
    return ImageChoice(
        release=release,
        deployed=own.Images if own else {},
        built=definitions.keys(),
        platforms={s.Name: plan.Platforms for s, plan in zip(stack.Services, plans, strict=True)},
    )


def _define_pull(service: ServiceSpec) -> BuildDefinition:
    """Return an empty build with the `platform` of a service whose image is pulled."""
    limits = (service.TaskTemplate.Placement or Placement()).Platforms
    platforms = tuple(f"{limit.OS}/{limit.Architecture}" for limit in limits)
    return BuildDefinition(settings=BuildSettings(), directories={}, platforms=platforms)
