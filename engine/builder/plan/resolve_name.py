"""Where a name in FROM, `--from` or a mount leads: a stage, an image, or files."""

from __future__ import annotations

from api.errors import InvalidArgument
from api.references import parse_normalized
from api.url_credentials import redact_credentials
from engine.builder.plan.git_url import is_git_url
from engine.builder.plan.options import CONTEXT, BuildOptions
from engine.builder.plan.steps import (
    GitFiles,
    ImageRequest,
    LocalFiles,
    RemoteFile,
    Source,
)
from engine.core.images.manifest import Platform
from engine.core.images.platform import format_platform

SCRATCH = "scratch"

# The number of a stage, an image, files, or None for the empty tree.
Origin = int | ImageRequest | Source | None


def outside(options: BuildOptions, name: str, platform: Platform) -> Origin:
    """Return what a name means that no stage has: a named context, else an image.

    Errors:  InvalidArgument.
    """
    if name == SCRATCH:
        return None
    address = context_address(options, name, platform)
    if address:
        return _at_address(name, address, platform)
    return _image(name, platform)


def context_address(options: BuildOptions, name: str, platform: Platform) -> str:
    """Return the address of the named context that replaces a stage or an image, "" for none."""
    if name.lower() in {SCRATCH, CONTEXT} or not options.named_contexts:
        return ""
    try:
        name = parse_normalized(name).familiar.removesuffix(":latest")
    except InvalidArgument:
        return ""
    contexts = options.named_contexts
    return contexts.get(f"{name}::{format_platform(platform)}") or contexts.get(name, "")


def _image(name: str, platform: Platform) -> ImageRequest:
    try:
        reference = parse_normalized(name).with_default_tag()
    except InvalidArgument as error:
        raise InvalidArgument(f'failed to parse stage name "{name[:200]}": {error}') from None
    return ImageRequest(str(reference), format_platform(platform))


def _at_address(name: str, address: str, platform: Platform) -> Origin:
    kind, colon, rest = address.partition(":")
    if not colon:
        raise InvalidArgument(
            f"invalid context specifier {redact_credentials(address)[:200]} for {name}"
        )
    if is_git_url(address):
        return GitFiles(address)
    match kind:
        case "docker-image":
            reference = rest.removeprefix("//")
            return None if reference == SCRATCH else _image(reference, platform)
        case "local":
            return LocalFiles(rest)
        case "http" | "https":
            return RemoteFile(address)
        case "input" | "oci-layout":
            return ImageRequest(address, format_platform(platform))
    raise InvalidArgument(f"unsupported context source {kind[:64]} for {name}")
