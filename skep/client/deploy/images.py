"""Pin the images of a stack to digests, as `docker stack deploy` does."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import SkepError, Unavailable
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.containers import HealthConfig
from skep.api.types.nodes import Platform
from skep.api.types.services import Service, ServiceSpec
from skep.api.types.stacks import IMAGE_LABEL, NAMESPACE_LABEL, StackSpec
from skep.api.types.tasks import Placement
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.output.terminal import print_warning

_PARALLEL_LOOKUPS = 8
# Docker's API has no distinct status code for registry auth failures, so match the message.
_AUTH_ERROR = re.compile(
    r"no basic auth credentials|unauthorized|denied: |access denied|40[13] [UF]"
)


class _ImageDescriptor(Struct, frozen=True):
    digest: str
    size: int | None = None  # 0 for an image that only nodes have


class _ImagePlatform(Struct, frozen=True):
    architecture: str = ""
    os: str = ""


class _RemoteImage(Struct, frozen=True):
    Descriptor: _ImageDescriptor
    Platforms: list[_ImagePlatform] | None = None


class _ImageConfig(Struct, frozen=True):
    Healthcheck: HealthConfig | None = None


class _LocalImage(Struct, frozen=True):
    Config: _ImageConfig | None = None


class ImageLookup:
    """Asks for the digests of a stack's images, once for each image."""

    def __init__(self, api: ApiClient, auth_by_service: dict[str, str]) -> None:
        self._api = api
        self._auth_by_service = auth_by_service
        self._results: dict[str, _RemoteImage | str] = {}

    def inspect(self, image_by_service: dict[str, str]) -> dict[str, _RemoteImage | str]:
        """Return the digest and platforms of each image, or the error of its lookup."""
        auth_by_image = {
            image: self._auth_by_service.get(name, "")
            for name, image in image_by_service.items()
            if image and image not in self._results
        }
        with ThreadPoolExecutor(_PARALLEL_LOOKUPS) as pool:
            inspect = partial(_inspect_remote_image, self._api)
            results = pool.map(inspect, auth_by_image, auth_by_image.values())
            self._results.update(zip(auth_by_image, results, strict=True))
        return {image: self._results[image] for image in image_by_service.values() if image}

    def find_digest(self, service: str, image: str, *, in_registry: bool) -> str:
        """Return the digest of an image in a registry, or else of one that only nodes have."""
        image = parse_normalized(image).with_default_tag().familiar
        remote = self.inspect({service: image})[image]
        if isinstance(remote, str) or (remote.Descriptor.size != 0) != in_registry:
            return ""
        return remote.Descriptor.digest

    def select_in_registry(self, services: Sequence[ServiceSpec]) -> list[ServiceSpec]:
        """Return the services whose image a registry has."""
        images = {service.Name: get_image(_with_default_tag(service)) for service in services}
        lookups = self.inspect(images)
        return [
            service
            for service in services
            if isinstance(remote := lookups[images[service.Name]], _RemoteImage)
            and remote.Descriptor.size != 0
        ]


def get_image(service: ServiceSpec) -> str:
    """Return a service's image; "" if it is missing or invalid (the manager rejects it later)."""
    container = service.TaskTemplate.ContainerSpec
    with suppress(InvalidReference):
        if container is not None and parse_normalized(container.Image):
            return container.Image
    return ""


def has_health_check(api: ApiClient, image: str) -> bool:
    """Return whether the connected node has an image, and finds a HEALTHCHECK in it."""
    try:
        config = api.get(api_path("images", *image.split("/"), "json"), _LocalImage).Config
    except SkepError:
        return False
    test = config.Healthcheck.Test if config and config.Healthcheck else None
    return bool(test) and test != ["NONE"]


def pin_images(
    api: ApiClient,
    stack: StackSpec,
    policy: str,
    lookup: ImageLookup,
    get_hint: Callable[[str], str] = lambda _image: "",
    built: Collection[str] = (),
) -> tuple[StackSpec, list[str]]:
    """Pin each service's image to its digest and platforms.

    Returns the updated stack, and the names of the services whose registry denied access.
    policy: when to resolve digests: `always`, `changed` or `never`. If a tag is sent without a
    digest, the manager keeps the digest that it has stored.
    get_hint: returns a hint for an image whose digest could not be resolved, or "".
    built: the names of the services with built images, for which no registry is asked.
    """
    stack = replace(stack, Services=[*map(_with_default_tag, stack.Services)])
    if policy == "never":
        return stack, []
    unchanged = _list_unchanged_services(api, stack) if policy == "changed" else []
    skipped = {*(spec.Name for spec in unchanged), *built}
    image_by_service = {s.Name: get_image(s) for s in stack.Services if s.Name not in skipped}
    lookups = lookup.inspect(image_by_service)
    errors = {image: remote for image, remote in lookups.items() if isinstance(remote, str)}
    deployed = _list_unchanged_services(api, stack) if errors else []
    pinned = {spec.Name for spec in deployed if "@" in get_image(spec)}
    unpinned_images = {image for name, image in image_by_service.items() if name not in pinned}
    for image, error in errors.items():
        effect = (
            "nodes may differ"
            if image in unpinned_images or "@" in image
            else "a newer image with this tag is not deployed"
        )
        print_warning(f"image {image} gets no new digest, so {effect}: {error}")
        if hint := get_hint(image):
            print_warning(hint)
    services = [
        _pin(service, remote_image)
        if isinstance(
            remote_image := lookups.get(image_by_service.get(service.Name, "")), _RemoteImage
        )
        else service
        for service in stack.Services
    ]
    denied_services = [
        name
        for name, image in image_by_service.items()
        if isinstance(reason := lookups.get(image), str) and _AUTH_ERROR.search(reason)
    ]
    return replace(stack, Services=services), denied_services


def _list_unchanged_services(api: ApiClient, stack: StackSpec) -> list[ServiceSpec]:
    """Return the deployed services whose image name is unchanged since their last deploy."""
    filters = {"label": [f"{NAMESPACE_LABEL}={stack.Name}"]}
    deployed_services = api.get("/services", list[Service], query={"filters": filters})
    images = {s.Name: s.Labels.get(IMAGE_LABEL, "") for s in stack.Services}
    return [
        spec
        for spec in (service.Spec for service in deployed_services)
        if spec.Name in images and images[spec.Name] == spec.Labels.get(IMAGE_LABEL)
    ]


def _inspect_remote_image(api: ApiClient, image: str, auth: str) -> _RemoteImage | str:
    """Return an image's digest and platforms, or the error message if the lookup fails."""
    headers = {"X-Registry-Auth": auth} if auth else {}
    try:
        return api.get(
            api_path("distribution", *image.split("/"), "json"), _RemoteImage, headers=headers
        )
    except Unavailable:  # the daemon itself cannot be reached
        raise
    except SkepError as error:
        return error.message


def _with_default_tag(service: ServiceSpec) -> ServiceSpec:
    image = get_image(service)
    if not image:
        return service
    return _with_image(service, parse_normalized(image).with_default_tag().familiar)


def _with_image(service: ServiceSpec, image: str) -> ServiceSpec:
    template = service.TaskTemplate
    assert template.ContainerSpec is not None
    container = replace(template.ContainerSpec, Image=image)
    return replace(service, TaskTemplate=replace(template, ContainerSpec=container))


def _pin(service: ServiceSpec, remote: _RemoteImage) -> ServiceSpec:
    image = get_image(service)
    if "@" not in image:
        service = _with_image(service, f"{image}@{remote.Descriptor.digest}")
    template = service.TaskTemplate
    placement = template.Placement or Placement()
    # Nodes report variants such as armv7l, which `arm` would not match.
    platforms = placement.Platforms or [
        Platform(Architecture="" if p.architecture == "arm" else p.architecture, OS=p.os)
        for p in remote.Platforms or ()
    ]
    template = replace(template, Placement=replace(placement, Platforms=platforms))
    return replace(service, TaskTemplate=template)
