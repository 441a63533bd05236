"""Pin the images of a stack to digests, as `docker stack deploy` does."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from msgspec import Struct, field
from msgspec.structs import replace

from skep.api.errors import SkepError, Unavailable
from skep.api.labels.table.services import BUILT_FROM
from skep.api.reasons.errors import ErrorReason
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.deploys.stacks import IMAGE_LABEL, NAMESPACE_LABEL, StackSpec
from skep.api.types.nodes import Platform
from skep.api.types.services import Service, ServiceSpec
from skep.api.types.tasks import Placement
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.output.terminal import print_warnings

_PARALLEL_LOOKUPS = 8


class _ImageDescriptor(Struct, frozen=True):
    digest: str
    size: int | None = None  # 0 for an image that only nodes have


class _ImagePlatform(Struct, frozen=True):
    architecture: str = ""
    os: str = ""


class _RemoteImage(Struct, frozen=True):
    Descriptor: _ImageDescriptor
    Platforms: list[_ImagePlatform] | None = None


class ImageLookup:
    """Asks for the digests of a stack's images, once for each image."""

    def __init__(self, api: ApiClient, auth_by_service: dict[str, str]) -> None:
        self._api = api
        self._auth_by_service = auth_by_service
        self._results: dict[str, _RemoteImage | SkepError] = {}

    def inspect(self, image_by_service: dict[str, str]) -> dict[str, _RemoteImage | SkepError]:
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
        if isinstance(remote, SkepError) or (remote.Descriptor.size != 0) != in_registry:
            return ""
        return remote.Descriptor.digest

    def select_in_registry(self, stack: StackSpec) -> list[ServiceSpec]:
        """Return the services whose image comes from a registry.

        A failed lookup does not prove that a registry lacks the image that a service runs from it.
        """
        images = {service.Name: get_image(_with_default_tag(service)) for service in stack.Services}
        lookups = self.inspect(images)
        results = {name: lookups[image] for name, image in images.items()}
        names = {
            n for n, r in results.items() if isinstance(r, _RemoteImage) and r.Descriptor.size != 0
        }
        if failed := {name for name, result in results.items() if isinstance(result, SkepError)}:
            names |= {
                spec.Name
                for spec in self.list_unchanged(stack)
                if spec.Name in failed
                and "@" in get_image(spec)
                and not BUILT_FROM.is_set(spec.Labels)
            }
        return [service for service in stack.Services if service.Name in names]

    def list_unchanged(self, stack: StackSpec) -> list[ServiceSpec]:
        """Return the deployed services whose image name is unchanged since their last deploy."""
        filters = {"label": [f"{NAMESPACE_LABEL}={stack.Name}"]}
        deployed_services = self._api.get("/services", list[Service], query={"filters": filters})
        images = {s.Name: s.Labels.get(IMAGE_LABEL, "") for s in stack.Services}
        return [
            spec
            for spec in (service.Spec for service in deployed_services)
            if spec.Name in images and images[spec.Name] == spec.Labels.get(IMAGE_LABEL)
        ]


def get_image(service: ServiceSpec) -> str:
    """Return a service's image; "" if it is missing or invalid (the manager rejects it later)."""
    container = service.TaskTemplate.ContainerSpec
    with suppress(InvalidReference):
        if container is not None and parse_normalized(container.Image):
            return container.Image
    return ""


class PinnedStack(Struct, frozen=True):
    """A stack with digests, and the services whose lookup has failed.

    unresolved:  the error by service, if a hazard of the plan must report it.
    denied:      the services whose registry has denied access.
    """

    stack: StackSpec
    unresolved: dict[str, str] = field(default_factory=dict)
    denied: list[str] = field(default_factory=list)


def pin_images(
    stack: StackSpec,
    policy: str,
    lookup: ImageLookup,
    get_hint: Callable[[str], str] = lambda _image: "",
    built: Collection[str] = (),
    *,
    needs_digests: bool,
) -> PinnedStack:
    """Pin each service's image to its digest and platforms.

    policy: when to resolve digests: `always`, `changed` or `never`. If a tag is sent without a
    digest, the manager keeps the digest that it has stored.
    get_hint: returns a hint for an image whose digest could not be resolved, or "".
    built: the names of the services with built images, for which no registry is asked.
    needs_digests: an unresolved tag must stop the deploy. Otherwise it gets a warning.
    """
    stack = replace(stack, Services=[*map(_with_default_tag, stack.Services)])
    if policy == "never":
        return PinnedStack(stack)
    unchanged = lookup.list_unchanged(stack) if policy == "changed" else []
    skipped = {*(spec.Name for spec in unchanged), *built}
    images = {s.Name: get_image(s) for s in stack.Services if s.Name not in skipped}
    lookups = lookup.inspect(images)
    results = {name: lookups[image] for name, image in images.items() if image}
    errors = {name: result for name, result in results.items() if isinstance(result, SkepError)}
    # A manager without an engine has no such route, and so never pins a tag.
    unresolved = {
        name: error.message
        for name, error in errors.items()
        if needs_digests
        and "@" not in images[name]
        and not _has_reason(error, ErrorReason.NO_ROUTE)
    }
    if warned := {name: error for name, error in errors.items() if name not in unresolved}:
        print_warnings(_describe_failures(warned, images, lookup.list_unchanged(stack)))
    print_warnings(filter(None, map(get_hint, dict.fromkeys(images[name] for name in errors))))
    services = [
        _pin(service, result)
        if isinstance(result := results.get(service.Name), _RemoteImage)
        else service
        for service in stack.Services
    ]
    denied = [
        name for name, error in errors.items() if _has_reason(error, ErrorReason.REGISTRY_DENIED)
    ]
    return PinnedStack(replace(stack, Services=services), unresolved, denied)


def _has_reason(error: SkepError, reason: ErrorReason) -> bool:
    return isinstance(error, ErrorResponse) and reason in error.reasons


def _describe_failures(
    errors: Mapping[str, SkepError], images: Mapping[str, str], deployed: Iterable[ServiceSpec]
) -> Iterator[str]:
    """Yield one warning for each image whose lookup has failed, given the errors by service."""
    pinned = {spec.Name for spec in deployed if "@" in get_image(spec)}
    unpinned_images = {images[name] for name in errors if name not in pinned}
    for image, error in {images[name]: error for name, error in errors.items()}.items():
        effect = (
            "nodes may differ"
            if image in unpinned_images or "@" in image
            else "a newer image with this tag is not deployed"
        )
        yield f"image {image} gets no new digest, so {effect}: {error.message}"


def _inspect_remote_image(api: ApiClient, image: str, auth: str) -> _RemoteImage | SkepError:
    """Return an image's digest and platforms, or the error if the lookup fails."""
    headers = {"X-Registry-Auth": auth} if auth else {}
    try:
        return api.get(
            api_path("distribution", *image.split("/"), "json"), _RemoteImage, headers=headers
        )
    except Unavailable:  # the daemon itself cannot be reached
        raise
    except SkepError as error:
        return error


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
