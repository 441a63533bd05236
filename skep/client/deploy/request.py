"""Turn compose files and options into the request that a plan and a deploy both send."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import cache, partial
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct
from msgspec.structs import replace

from skep.api.behavior_changes.v0_4 import STACK_BUILDS, VOLUME_HOMES
from skep.api.behavior_changes.v0_6 import UNRESOLVED_TAGS
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.registry import find_label
from skep.api.reasons.errors import ErrorReason
from skep.api.types.deploys.stacks import (
    StackDefaults,
    StackDeployRequest,
    StackProject,
    StackSettings,
    StackSpec,
)
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.node import is_change_disabled, require_level_support
from skep.client.core.environments import Environment
from skep.client.credentials import find_registry_auth
from skep.client.deploy.options import DeployOptions, ImageOptions, ProjectOptions
from skep.client.output.terminal import print_error, print_lines, print_warning, print_warnings

if TYPE_CHECKING:
    from skep.client.compose.load import LoadedStack
    from skep.client.deploy.builds import StackBuilds
    from skep.client.deploy.promotion import Promotion


class PreparedDeploy(Struct, frozen=True):
    """A request, the files behind it, and the origin of the images that it still lacks."""

    request: StackDeployRequest
    loaded: LoadedStack
    builds: StackBuilds | None = None
    promotion: Promotion | None = None


def prepare_deploy(api: ApiClient, options: DeployOptions) -> PreparedDeploy:
    """Load the compose files, and choose the images. Nothing is changed. Errors: SkepError."""
    from skep.client.compose.secret_commands import run_secret_commands  # noqa: PLC0415 - slow to import

    get_settings = cache(partial(fetch_settings, api, options.defaults))
    loaded = load_project(
        options.project,
        get_settings,
        lambda: options.images.build or not is_change_disabled(api, STACK_BUILDS),
    )
    settings = get_settings(loaded.spec.Name)
    _require_support(api, options, loaded, settings)
    request = StackDeployRequest(
        Spec=run_secret_commands(loaded.spec, loaded.commands, print_error),
        Prune=options.prune,
        # A new stack must record the defaults that its files were read with, even if the level or
        # the leader has changed since.
        Defaults=settings.Defaults if settings.IsNew else options.defaults,
        RestoreSecrets=options.restore_secrets,
        Project=_with_origin(loaded, options.project),
        Environment=loaded.environment,
        DataFrom=options.data_source,
        CleanWith=None if options.project.cleaning_jobs is None else [*loaded.cleaning_jobs],
        SealedSecrets=[*loaded.sealed],
        Notes=[*loaded.notes],
        ShowsNotes=options.all_notes or not options.wait.quiet,
        Replace=options.replace,
        SkipCanary=options.skip_canary,
    )
    prepared = _choose_images(api, options, PreparedDeploy(request, loaded), settings.Defaults)
    promotion, deployed = prepared.promotion, settings.DeployedCommit
    commit = promotion.commit if promotion else options.commit
    request = _with_commit(
        prepared.request, options.project, commit, {deployed, settings.LatestCommit}
    )
    is_compared = deployed in request.CommitOrders or request.Commit.startswith(deployed)
    if promotion and not is_compared:
        print_warning(
            f"Git cannot tell whether this release includes the deployed commit {deployed}, which "
            "may be a hotfix: promote from a full clone"
        )
    return replace(prepared, request=request)


def load_project(
    project: ProjectOptions,
    get_settings: Callable[[str], StackSettings],
    builds_named_images: Callable[[], bool] = lambda: True,
) -> LoadedStack:
    """Load a project's files, and print any warnings. Errors: ComposeError."""
    from skep.client.compose.load import load_stack  # noqa: PLC0415 - slow to import

    loaded = load_stack(
        project.compose_files,
        project.stack,
        os.environ,
        env_files=project.env_files,
        profiles=project.profiles,
        files=project.files,
        environment_name=project.environment.name if project.environment else None,
        ttl_ns=project.ttl_ns,
        cleaning_jobs=project.cleaning_jobs or (),
        fetch_settings=get_settings,
        builds_named_images=builds_named_images,
    )
    print_warnings(loaded.warnings)
    return loaded


def _with_origin(loaded: LoadedStack, project: ProjectOptions) -> StackProject | None:
    from skep.client.checkout import describe_origin  # noqa: PLC0415 - slow to import

    if loaded.project is None:
        return None
    is_implicit = project.may_be_named_after_folder and not loaded.declares_name
    origin = replace(describe_origin(Path(loaded.directory)), IsNamedAfterFolder=is_implicit)
    return replace(loaded.project, Origin=origin)


def fetch_settings(api: ApiClient, requested: StackDefaults | None, stack: str) -> StackSettings:
    """Return a stack's settings, with any --defaults override applied. Errors: SkepError."""
    try:
        settings = api.get(api_path("stacks", stack, "settings"), StackSettings)
    except ErrorResponse as error:
        # A manager that is newer than its leader responds with 409.
        if error.http_status not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
            raise
        if requested not in (None, StackDefaults.V0_3):  # an older manager would ignore `Defaults`
            raise SkepError(
                f"--defaults {requested} needs Skep {requested} on all managers"
            ) from error
        settings = StackSettings(IsNew=_is_stack_missing(api, stack))
    if requested is not None and settings.Defaults.level.is_below(requested.level):
        require_level_support(api, requested.level, f"--defaults {requested}")
    if settings.IsNew and not settings.Defaults.includes(VOLUME_HOMES) and requested is None:
        print_warning(
            f"the compatibility level is below 0.4.0, so the new stack {stack} gets the defaults "
            "0.3.0: Docker's rules for `env_file`, and no home for new volumes. To avoid that, "
            "create it with --defaults 0.4.0, which needs 0.4.0 or later on all managers, or see "
            "`skep compatibility show`"
        )
    return replace(settings, Defaults=requested or settings.Defaults)


def _is_stack_missing(api: ApiClient, stack: str) -> bool:
    try:
        api.call("GET", api_path("stacks", stack))
    except ErrorResponse as error:
        return ErrorReason.NO_SUCH_STACK in error.reasons
    return False


def check_stack_owner(
    environment: Environment | None, settings: StackSettings, *, is_named: bool
) -> None:
    """Reject an existing stack that only has the name of the environment's. Errors: Conflict.

    is_named: the command line names the stack too, which adopts one without an environment.
    """
    stored = settings.Environment
    if environment is not None and not settings.IsNew and (stored or not is_named):
        environment.check_stack(stored.Name if stored else None)


def _choose_images(
    api: ApiClient, options: DeployOptions, prepared: PreparedDeploy, defaults: StackDefaults
) -> PreparedDeploy:
    """Pin each image to the digest of a promotion, a build or a registry."""
    from skep.client.deploy.image_settings import read_images  # noqa: PLC0415 - slow to import
    from skep.client.deploy.images import ImageLookup, get_image, pin_images  # noqa: PLC0415 - slow to import

    images, stack, declared = options.images, prepared.request.Spec, prepared.loaded.builds
    names = {s.Name: get_image(s) for s in stack.Services} if images.with_registry_auth else {}
    auth = {s: find_registry_auth(images.docker_config_dir, n) for s, n in names.items() if n}
    lookup, builds, promotion, built = ImageLookup(api, auth), None, None, []
    if declared or images.source:
        from skep.client.deploy.builds import plan_builds, with_services  # noqa: PLC0415 - also slow
        from skep.client.deploy.promotion import plan_promotion  # noqa: PLC0415 - also slow

        if images.source is None:
            builds = plan_builds(api, images, stack, declared, lookup, defaults)
        else:
            own = _with_commit(prepared.request, options.project, options.commit, ())
            builds, promotion = plan_promotion(
                api, images, stack, declared, own.Commit or own.CheckoutCommit
            )
        built = builds.list_services()
        stack = with_services(stack, built)
        print_lines(() if options.wait.quiet else builds.notes, sys.stderr)
    get_hint = partial(_suggest_registry_auth, images)
    pinned = pin_images(
        stack,
        images.resolve_image,
        lookup,
        get_hint,
        [service.Name for service in built],
        needs_digests=defaults.includes(UNRESOLVED_TAGS),
    )
    request = replace(
        prepared.request,
        Spec=pinned.stack,
        RegistryAuth=auth,
        DeniedServices=pinned.denied,
        UnresolvedTags=pinned.unresolved,
        Images=read_images(api, pinned.stack, builds),
        PromotedFrom=promotion.describe_source() if promotion else "",
        BuildDifferences=promotion.build_differences if promotion else {},
        KeepsImages=builds is not None and builds.keeps_images,
    )
    return PreparedDeploy(request, prepared.loaded, builds, promotion)


def _with_commit(
    request: StackDeployRequest,
    project: ProjectOptions,
    commit: str | None,
    deployed: Collection[str],
) -> StackDeployRequest:
    """Add a commit or else the checkout's, and its order relative to the deployed commits."""
    from skep.client.checkout import compare_commits, describe_checkout  # noqa: PLC0415 - slow to import

    separator = os.environ.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
    first_file = (project.compose_files or os.environ.get("COMPOSE_FILE", "").split(separator))[0]
    directory = Path(first_file).parent
    if commit is not None:
        request = replace(request, Commit=commit)
    elif first_file != "-":
        request = replace(request, CheckoutCommit=describe_checkout(directory))
    own = request.Commit or request.CheckoutCommit
    orders = {other: compare_commits(directory, own, other) for other in deployed}
    return replace(request, CommitOrders={c: order.value for c, order in orders.items() if order})


def _require_support(
    api: ApiClient, options: DeployOptions, loaded: LoadedStack, settings: StackSettings
) -> None:
    """Fail if the cluster or the stack cannot give the files their meaning. Errors: SkepError."""
    if options.data_source or loaded.environment:
        feature = "an environment" if loaded.environment else "--data-from"
        require_level_support(api, CompatibilityLevel.V0_5, feature)
        check_stack_owner(
            options.project.environment, settings, is_named=options.project.has_named_stack
        )
    if loaded.has_failover:
        _require_failover_support(api, settings.Defaults)
    if loaded.sealed:
        require_level_support(api, CompatibilityLevel.V0_5, "a sealed secret")
    _require_label_support(api, loaded.spec)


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
    uses = {
        CompatibilityLevel(label.since): f"the label {key} of {service.Name}"
        for service in reversed(stack.Services)
        for key in reversed(service.Labels)
        # For older labels, released clients only warned.
        if (label := find_label(key)) and label.since >= CompatibilityLevel.V0_5
    }
    if uses:
        require_level_support(api, max(uses), uses[max(uses)])


def _suggest_registry_auth(options: ImageOptions, image: str) -> str:
    """Suggest --with-registry-auth if `docker login` has stored credentials for the image."""
    with suppress(InvalidArgument):  # a broken credential helper must not stop this deploy
        if not options.with_registry_auth and find_registry_auth(options.docker_config_dir, image):
            return (
                f"`docker login` has credentials for {image}, but only --with-registry-auth sends "
                "them: without it, the tag is not resolved, and nodes can pull the image only with "
                "the credentials of an earlier deploy"
            )
    return ""
