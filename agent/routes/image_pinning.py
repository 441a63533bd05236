"""Pin a service's image by digest for clients before API 1.30; later clients do it themselves."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable

import msgspec
import structlog
from msgspec.structs import replace

from skep.api.errors import SkepError
from skep.api.http.bodies import build_json_decoder
from skep.api.references import parse_normalized
from skep.api.types.services import ServiceSpec

log = structlog.get_logger(__name__)

DigestResolver = Callable[[str, str], Awaitable[str]]
"""Queries the registry for an image's digest, with an X-Registry-Auth header. Errors: SkepError."""

_CLIENTS_PIN_SINCE = (1, 30)
_SERVICE_WRITE = re.compile(r"/services/(?:create|[^/]+/update)")
_decode_spec = build_json_decoder(ServiceSpec)


def needs_pinning(method: str, path: str, version: tuple[int, int]) -> bool:
    """Return whether a request stores a service's spec, and expects the daemon to pin its image."""
    is_legacy_client = version < _CLIENTS_PIN_SINCE
    return is_legacy_client and method == "POST" and _SERVICE_WRITE.fullmatch(path) is not None


async def pin_image(body: bytes, auth: str, find_digest: DigestResolver) -> tuple[bytes, list[str]]:
    """Return the spec with its image pinned by digest, and warnings.

    If the registry cannot be queried, the spec is returned unchanged, with a warning.
    """
    try:
        spec: ServiceSpec = _decode_spec(body)
    except SkepError:
        return body, []  # the manager rejects the invalid spec
    container = spec.TaskTemplate.ContainerSpec
    if container is None or not container.Image or "@" in container.Image:
        return body, []
    try:
        reference = parse_normalized(container.Image).with_default_tag()
        pinned_reference = reference.with_digest(await find_digest(container.Image, auth))
    except SkepError as error:
        log.warning("service.image_not_pinned", image=container.Image, error=error.message)
        return body, [
            f"image {container.Image} could not be accessed on a registry to record its digest: "
            "nodes may run different versions of it"
        ]
    template = replace(
        spec.TaskTemplate, ContainerSpec=replace(container, Image=pinned_reference.familiar)
    )
    return msgspec.json.encode(replace(spec, TaskTemplate=template)), []


def with_warnings(response_body: bytes, warnings: list[str]) -> bytes:
    """Add warnings to the response to a service's creation or update."""
    fields = msgspec.json.decode(response_body)
    return msgspec.json.encode({**fields, "Warnings": [*warnings, *(fields.get("Warnings") or ())]})
