"""Resolve the base and platform of each stage, and the names of images and contexts."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from engine.builder.dockerfile.errors import DockerfileError, suggest
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.instructions import Copy, Dockerfile, Instruction, Run, Stage
from engine.builder.plan.git_url import is_git_url
from engine.builder.plan.options import CONTEXT, BuildOptions
from engine.builder.plan.scope import PlatformScope
from engine.builder.plan.steps import GitFiles, ImageRequest, LocalFiles, RemoteFile, Source
from engine.images.core.platform import format_platform, parse_platform
from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized
from skep.api.url_credentials import redact_credentials
from skep.registry.core.manifest import OciPlatform

_STAGE_BYTES = 512  # estimated memory per stage, charged to the expansion budget
_MAX_INDEX_DIGITS = 20

SCRATCH = "scratch"

# A name in FROM or `--from` resolves to a stage index, an image, the files of a named context, or
# None for `scratch`.
FromTarget = int | ImageRequest | Source | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolvedStage:
    """A stage with its base resolved.

    `label` prefixes its step names. If a named context replaces the stage, that context is its
    base and its instructions are dropped.
    """

    number: int
    stage: Stage
    label: str
    platform: OciPlatform
    base: FromTarget
    instructions: tuple[Instruction, ...]
    is_replaced: bool = False


def resolve_stages(scope: PlatformScope) -> tuple[ResolvedStage, ...]:
    """Return the stages in order, each with its base. Errors: DockerfileError."""
    resolved: list[ResolvedStage] = []
    by_alias: dict[str, ResolvedStage] = {}
    for number, stage in enumerate(scope.dockerfile.stages):
        try:
            resolved.append(_resolve_stage(scope, by_alias, number, stage))
            by_alias[stage.alias] = resolved[-1]
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[stage.lines]) from None
    return tuple(resolved)


def find_stage(stages: Sequence[ResolvedStage], name: str) -> int | None:
    """Find a stage by name (case-insensitive, the last match wins) or by index."""
    alias = name.lower()
    for candidate in reversed(stages):
        if candidate.stage.alias == alias:
            return candidate.number
    is_index = name.isascii() and name.isdecimal() and len(name) <= _MAX_INDEX_DIGITS
    return int(name) if is_index and int(name) < len(stages) else None


def get_target_stage(stages: Sequence[ResolvedStage], name: str) -> ResolvedStage:
    """Return the target stage; the default is the last stage. Errors: DockerfileError."""
    if not name:
        return stages[-1]
    number = find_stage(stages, name)
    if number is None:
        hint = suggest(
            name, [candidate.stage.alias for candidate in stages if candidate.stage.alias]
        )
        raise DockerfileError(f'target stage "{name[:64]}" could not be found{hint}')
    return stages[number]


def _resolve_stage(
    scope: PlatformScope, earlier_stages: Mapping[str, ResolvedStage], number: int, stage: Stage
) -> ResolvedStage:
    image = expand(stage.image, scope.global_args, scope.dockerfile.escape, budget=scope.budget)
    if not image:
        raise InvalidArgument(f"base name ({stage.image[:200]}) should not be blank")
    scope.budget.charge(_STAGE_BYTES)
    platform = _resolve_platform(scope, stage)
    parent = earlier_stages.get(image.lower())
    is_replaced = bool(stage.alias and find_named_context(scope.options, stage.alias, platform))
    if is_replaced:
        base = resolve_external_name(scope.options, stage.alias, platform)
    elif parent is not None:
        base, platform = parent.number, parent.platform
    else:
        base = resolve_external_name(scope.options, image, platform)
    return ResolvedStage(
        number=number,
        stage=stage,
        label=(stage.alias or f"stage-{number}") if _needs_stage_labels(scope.dockerfile) else "",
        platform=platform,
        base=base,
        instructions=() if is_replaced else stage.instructions,
        is_replaced=is_replaced,
    )


def _needs_stage_labels(dockerfile: Dockerfile) -> bool:
    """Return whether step names are prefixed with their stage, as in `[build 2/4]`.

    The prefix is omitted only if there is a single stage with no `--from` flags or cache mounts.
    This matches BuildKit, which counts mounted images and caches as additional stages.
    """
    return len(dockerfile.stages) > 1 or any(
        (isinstance(item, Copy) and item.from_)
        or (isinstance(item, Run) and re.search(r"\b(?:from=|type=cache)", " ".join(item.mounts)))
        for item in dockerfile.stages[0].instructions
    )


def _resolve_platform(scope: PlatformScope, stage: Stage) -> OciPlatform:
    if not stage.platform:
        return scope.platform
    text = expand(stage.platform, scope.global_args, scope.dockerfile.escape, budget=scope.budget)
    if not text:
        raise InvalidArgument(f"empty platform value from expression {stage.platform[:200]}")
    try:
        return parse_platform(text, scope.platform)
    except InvalidArgument as error:
        raise InvalidArgument(f"failed to parse platform {stage.platform[:200]}: {error}") from None


def resolve_external_name(options: BuildOptions, name: str, platform: OciPlatform) -> FromTarget:
    """Resolve a non-stage name: to a named context if one matches, and otherwise to an image.

    Errors:  InvalidArgument.
    """
    if name == SCRATCH:
        return None
    url = find_named_context(options, name, platform)
    if url:
        return _resolve_context_url(name, url, platform)
    return _create_image_request(name, platform)


def find_named_context(options: BuildOptions, name: str, platform: OciPlatform) -> str:
    """Return the URL of the named context that replaces a stage or an image, "" for none."""
    if name.lower() in {SCRATCH, CONTEXT} or not options.named_contexts:
        return ""
    try:
        name = parse_normalized(name).familiar.removesuffix(":latest")
    except InvalidArgument:
        return ""
    contexts = options.named_contexts
    return contexts.get(f"{name}::{format_platform(platform)}") or contexts.get(name, "")


def _create_image_request(name: str, platform: OciPlatform) -> ImageRequest:
    try:
        reference = parse_normalized(name).with_default_tag()
    except InvalidArgument as error:
        raise InvalidArgument(f'failed to parse stage name "{name[:200]}": {error}') from None
    return ImageRequest(str(reference), format_platform(platform))


def _resolve_context_url(name: str, url: str, platform: OciPlatform) -> FromTarget:
    kind, colon, rest = url.partition(":")
    if not colon:
        raise InvalidArgument(
            f"invalid context specifier {redact_credentials(url)[:200]} for {name}"
        )
    if is_git_url(url):
        return GitFiles(url)
    match kind:
        case "docker-image":
            reference = rest.removeprefix("//")
            return None if reference == SCRATCH else _create_image_request(reference, platform)
        case "local":
            return LocalFiles(rest)
        case "http" | "https":
            return RemoteFile(url)
        case "input" | "oci-layout":
            return ImageRequest(url, format_platform(platform))
    raise InvalidArgument(f"unsupported context source {kind[:64]} for {name}")
