"""`--from`: deploy the images that another environment runs, in place of builds and lookups."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.types.deploys.promotion import PromotedImage, PromotionRequest, RunningRelease
from skep.api.types.deploys.stack_builds import BuildSettings
from skep.api.types.deploys.stacks import StackSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement
from skep.client.builds.core.promotion import ImageChoice, PromotionRefused, choose_commit
from skep.client.builds.plan import BuildGroup, fetch_build_plans, get_reference, group_services
from skep.client.builds.promoted_members import MemberPlanner
from skep.client.command import UsageError
from skep.client.compose.core.builds import BuildDefinition, ServiceBuild
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.node import require_level_support
from skep.client.connection.objects import fetch_if_allowed
from skep.client.deploy.builds import StackBuilds
from skep.client.deploy.options import ImageOptions
from skep.client.output.terminal import print_warning, print_warnings


@dataclass(frozen=True, kw_only=True)
class Promotion:
    """A planned promotion. `context` is the source's, if `source_api` reaches another cluster."""

    api: ApiClient
    stack: str
    source_api: ApiClient
    context: str
    commit: str
    release: RunningRelease
    copies: list[PromotedImage]
    build_differences: dict[str, list[str]]

    def describe_source(self) -> str:
        """Return the source's release in words."""
        revision = f"revision {self.release.Revision} of " if self.release.Revision else ""
        return revision + self.release.Stack + (self.context and f" in context {self.context}")

    def copy_images(self, *, is_dry_run: bool = False) -> None:
        """Give the stack the local images that it lacks. Errors: SkepError."""
        request = PromotionRequest(
            From=self.release.Stack,
            ClusterID=self.release.ClusterID,
            Images=self.copies,
            DryRun=is_dry_run,
        )
        self.api.post(api_path("stacks", self.stack, "images", "promote"), list[str], body=request)

    def check_source(self) -> None:
        """Refuse a release that has failed or was undone since the plan. Errors: Conflict."""
        planned = self.release
        with refuse_on_error(planned.Stack, self.context):
            path, query = (
                api_path("stacks", planned.Stack, "release"),
                {"revision": planned.Revision},
            )
            current = self.source_api.get(path, RunningRelease, query=query)
        if current.Problems:
            raise PromotionRefused(planned.Stack, current.Problems)
        if not planned.Revision and _list_images(current) != _list_images(planned):
            raise PromotionRefused(planned.Stack, ["its images have changed since: try again"])


def _list_images(release: RunningRelease) -> set[str]:
    return {image.Image for image in release.Images.values()}


def plan_promotion(
    api: ApiClient,
    options: ImageOptions,
    stack: StackSpec,
    builds: Mapping[str, ServiceBuild],
    own_commit: str,
) -> tuple[StackBuilds, Promotion]:
    """Pin all services to the source's images. Nothing is changed. Errors: SkepError.

    own_commit: --commit, or else the checkout's commit.
    """
    source = options.source
    assert source is not None
    require_level_support(api, CompatibilityLevel.V0_5, "--from")
    # SKEP_TOKEN is the target's credential, which another cluster must not get.
    source_api = ApiClient(source.endpoint) if source.endpoint else api
    with refuse_on_error(source.stack, source.context):
        if source.endpoint:
            require_level_support(source_api, CompatibilityLevel.V0_5, "--from")
        release = source_api.get(api_path("stacks", source.stack, "release"), RunningRelease)
    own = fetch_if_allowed(api, api_path("stacks", stack.Name, "release"), RunningRelease)
    if own is not None and (own.Stack, own.ClusterID) == (release.Stack, release.ClusterID):
        raise UsageError(f"--from names stack {stack.Name} itself")
    if release.Problems:
        raise PromotionRefused(release.Stack, release.Problems)
    commit = choose_commit(release, own_commit)
    members = MemberPlanner(
        api=api, stack=stack.Name, builds=builds, release=release, rebuilds_unknown=options.pull
    )
    for service in stack.Services if options.build is not False else ():
        members.add(service)
    result = StackBuilds(pending=members.pending, pinned=members.pinned)
    choice = _prepare_choice(api, stack, builds, release, own)
    choice.derived = [service.Name for service in result.list_services()]
    result.pinned += choice.pin_services(stack)
    print_warnings([*members.warnings, *choice.warnings])
    if release.IsWatched:
        print_warning(
            f"stack {release.Stack} is still in its watch period, and may yet be rolled back"
        )
    promotion = Promotion(
        api=api,
        stack=stack.Name,
        source_api=source_api,
        context=source.context,
        commit=commit,
        release=release,
        copies=[*choice.copies, *members.copies],
        build_differences=choice.differences,
    )
    promotion.copy_images(is_dry_run=True)
    origin = f"{promotion.describe_source()}, from commit {commit or '(unknown)'}"
    result.notes = [f"Taking the images of {origin}."]
    return result, promotion


@contextmanager
def refuse_on_error(stack: str, context: str) -> Iterator[None]:
    """Report an error of the source as the reason why its release cannot be promoted."""
    try:
        yield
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
    by_name = {service.Name: plan for service, plan in zip(stack.Services, plans, strict=True)}
    return ImageChoice(
        release=release,
        deployed=own.Images if own else {},
        built={name: by_name[name].Settings for name in definitions},
        platforms={name: plan.Platforms for name, plan in by_name.items()},
    )


def _define_pull(service: ServiceSpec) -> BuildDefinition:
    """Return an empty build with the `platform` of a service whose image is pulled."""
    limits = (service.TaskTemplate.Placement or Placement()).Platforms
    platforms = tuple(f"{limit.OS}/{limit.Architecture}" for limit in limits)
    return BuildDefinition(settings=BuildSettings(), directories={}, platforms=platforms)
