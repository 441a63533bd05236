"""Resolve a name in FROM, `--from` or a mount to an image or a named context."""

from __future__ import annotations

from engine.builder.plan.git_url import is_git_url
from engine.builder.plan.options import CONTEXT, BuildOptions
from engine.builder.plan.steps import GitFiles, ImageRequest, LocalFiles, RemoteFile, Source
from engine.core.images.platform import format_platform
from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized
from skep.api.url_credentials import redact_credentials
from skep.registry.core.manifest import OciPlatform

SCRATCH = "scratch"

# The target of a name in FROM or `--from`: a stage index, an image, the files of a named context,
# or None for `scratch`.
FromTarget = int | ImageRequest | Source | None


def resolve_external_name(options: BuildOptions, name: str, platform: OciPlatform) -> FromTarget:
    """Resolve a name that is not a stage to a named context, or otherwise to an image.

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
