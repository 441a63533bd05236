"""Turn compose files and flags into the request that a plan and a deploy both send."""

from __future__ import annotations

import argparse
import sys
from contextlib import suppress
from functools import cache, partial
from typing import TYPE_CHECKING

from skep.api.behavior_changes.v0_4 import STACK_BUILDS, VOLUME_HOMES
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.registry import find_label
from skep.api.types.stacks import (
    StackDefaults,
    StackDeployRequest,
    StackSpec,
)
from skep.client.command import UsageError
from skep.client.commands.project.environments import (
    add_data_flag,
    check_stack_owner,
    find_data_source,
)
from skep.client.commands.stacks.files import (
    add_defaults_flag,
    add_file_arguments,
    fetch_settings,
    load_from_arguments,
)
from skep.client.commands.stacks.hotfix import (
    add_hotfix_flags,
)
from skep.client.commands.stacks.notes import add_commit_flag, with_commit
from skep.client.commands.stacks.secrets import (
    add_secret_flags,
    add_show_values_flag,
)
from skep.client.connection.api_client import ApiClient
from skep.client.connection.node import (
    is_change_disabled,
    require_level_support,
)
from skep.client.credentials import find_registry_auth
from skep.client.deploy.comment import add_markdown_flag
from skep.client.deploy.report import add_all_notes_flag, shows_notes
from skep.client.deploy.send import (
    add_accept_flag,
)
from skep.client.output.terminal import print_error, print_lines, print_warning

if TYPE_CHECKING:
    from skep.client.compose.load import LoadedStack
    from skep.client.deploy.builds import StackBuilds
    from skep.client.deploy.promotion import Promotion


def add_spec_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags that a plan and a deploy share."""
    add_file_arguments(parser)
    add_data_flag(parser)
    parser.add_argument(
        "--prune",
        action="store_true",
        help="after a successful deploy, remove the objects that are no longer in the file",
    )
    parser.add_argument(
        "--resolve-image",
        choices=("always", "changed", "never"),
        default="always",
        help="when to ask the registry for an image's digest (default: always)",
    )
    parser.add_argument(
        "--with-registry-auth",
        action="store_true",
        help="use the credentials of `docker login`, and send them to the nodes",
    )
    add_defaults_flag(
        parser,
        "switch the stack to the defaults of this level (default: a new stack gets the "
        "cluster's compatibility level, and an existing stack keeps its own)",
    )
    _add_build_flags(parser)
    add_secret_flags(parser)
    add_show_values_flag(parser)
    add_all_notes_flag(parser)
    add_hotfix_flags(parser)
    add_accept_flag(parser)
    add_commit_flag(parser)
    add_markdown_flag(parser)


def _add_build_flags(parser: argparse.ArgumentParser) -> None:
    group = parser.add_mutually_exclusive_group()
    for flag, value, text in (
        ("--build", True, "use `build` even if a registry has the service's `image`"),
        ("--no-build", False, "build nothing; services keep their built images"),
    ):
        group.add_argument(flag, dest="build", action="store_const", const=value, help=text)
    parser.add_argument(
        "--pull", action="store_true", help="build again, with the newest base images"
    )
    parser.add_argument("--no-cache", action="store_true", help="build again, without the cache")
    parser.add_argument(
        "--from",
        dest="promote_from",
        metavar="ENV",
        help="use the images that this environment or stack runs",
    )


def build_request(
    api: ApiClient, args: argparse.Namespace
) -> tuple[StackDeployRequest, LoadedStack, StackBuilds | None, Promotion | None]:
    """Load the compose files; return the request, the loaded stack, and the images' origin."""
    from skep.client.compose.secret_commands import run_secret_commands  # noqa: PLC0415 - also slow
    from skep.client.deploy.images import ImageLookup, get_image, pin_images  # noqa: PLC0415 - slow to import

    if args.build is False and (args.pull or args.no_cache):
        raise UsageError("--pull and --no-cache are for builds, so --no-build excludes them")
    get_settings = cache(partial(fetch_settings, api, args.defaults))
    loaded = load_from_arguments(
        args, get_settings, lambda: args.build or not is_change_disabled(api, STACK_BUILDS)
    )
    settings = get_settings(loaded.spec.Name)
    if (data_source := find_data_source(args)) or loaded.environment:
        feature = "an environment" if loaded.environment else "--data-from"
        require_level_support(api, CompatibilityLevel.V0_5, feature)
        check_stack_owner(args, settings)
    if loaded.has_failover:
        _require_failover_support(api, settings.Defaults)
    if loaded.sealed:
        require_level_support(api, CompatibilityLevel.V0_5, "a sealed secret")
    _require_label_support(api, loaded.spec)
    stack = run_secret_commands(loaded.spec, loaded.commands, print_error)
    images = {s.Name: get_image(s) for s in stack.Services} if args.with_registry_auth else {}
    auth = {name: find_registry_auth(args, image) for name, image in images.items() if image}
    lookup, builds, promotion, built = ImageLookup(api, auth), None, None, []
    if loaded.builds or args.promote_from is not None:
        from skep.client.deploy.builds import plan_builds, with_services  # noqa: PLC0415 - also slow
        from skep.client.deploy.promotion import plan_promotion  # noqa: PLC0415 - also slow

        if args.promote_from is None:
            builds = plan_builds(api, args, stack, loaded.builds, lookup, settings.Defaults)
        else:
            builds, promotion = plan_promotion(api, args, stack, loaded.builds)
        built = builds.list_services()
        stack = with_services(stack, built)
        print_lines(() if args.quiet else builds.notes, sys.stderr)
    get_hint = partial(_suggest_registry_auth, args)
    pinned_spec, denied_services = pin_images(
        api, stack, args.resolve_image, lookup, get_hint, [service.Name for service in built]
    )
    request = StackDeployRequest(
        Spec=pinned_spec,
        Prune=args.prune,
        RegistryAuth=auth,
        # A new stack must record the defaults that its files were read with, even if the level or
        # the leader has changed since.
        Defaults=settings.Defaults if settings.IsNew else args.defaults,
        RestoreSecrets=args.restore_secrets,
        DeniedServices=denied_services,
        Project=loaded.project,
        Environment=loaded.environment,
        DataFrom=data_source,
        SealedSecrets=[*loaded.sealed],
        Notes=[*loaded.notes],
        ShowsNotes=shows_notes(args),
        PromotedFrom=promotion.describe_source() if promotion else "",
        KeepsImages=builds is not None and builds.keeps_images,
    )
    request = with_commit(request, args, deployed := settings.DeployedCommit)
    if promotion and not request.CommitOrders and not request.Commit.startswith(deployed):
        print_warning(
            f"Git cannot tell whether this release includes the deployed commit {deployed}, which "
            "may be a hotfix: promote from a full clone"
        )
    return request, loaded, builds, promotion


def _require_failover_support(api: ApiClient, defaults: StackDefaults) -> None:
    """Fail if a manager would ignore the role probe, or the data has no home. Errors: SkepError."""
    require_level_support(api, CompatibilityLevel.V0_5, "failover")
    if not defaults.includes(VOLUME_HOMES):
        raise SkepError(
            f"failover needs a home for the database's volume, which the stack's defaults "
            f"{defaults} do not give: first deploy with `--defaults 0.5.0` and without failover"
        )


def _require_label_support(api: ApiClient, stack: StackSpec) -> None:
    """Fail if the manager lacks a label, which would then take effect during its upgrade.

    A manager that knows the label checks the other managers itself. Errors: SkepError.
    """
    level = CompatibilityLevel.V0_5  # for older labels, released clients only warned
    for service in stack.Services:
        for key in service.Labels:
            if (label := find_label(key)) and label.since == level:
                require_level_support(api, level, f"the label {key} of {service.Name}")
                return


def _suggest_registry_auth(args: argparse.Namespace, image: str) -> str:
    """Suggest --with-registry-auth if `docker login` has stored credentials for the image."""
    with suppress(InvalidArgument):  # a broken credential helper must not stop this deploy
        if not args.with_registry_auth and find_registry_auth(args, image):
            return (
                f"`docker login` has credentials for {image}, but only --with-registry-auth sends "
                "them: without it, the tag is not resolved, and nodes can pull the image only with "
                "the credentials of an earlier deploy"
            )
    return ""
