"""Read the settings of a stack's images for its plan, without pulling or building any image."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec import Struct

from skep.api.effective_config import describe_image
from skep.api.errors import SkepError
from skep.api.types.containers import ContainerConfig
from skep.api.types.deploys.stacks import StackSpec
from skep.api.types.distribution.image_settings import ImageSettings
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.deploy.images import get_image

if TYPE_CHECKING:
    from skep.client.deploy.builds import StackBuilds

_PARALLEL_LOOKUPS: Final = 8


class _LocalImage(Struct, frozen=True):
    Config: ContainerConfig | None = None
    Architecture: str = ""


def read_images(
    api: ApiClient, stack: StackSpec, builds: StackBuilds | None
) -> dict[str, ImageSettings]:
    """Return by service the settings of the connected node's image, or else of its Dockerfile."""
    pending = {s.Name for build in builds.pending for s in build.services} if builds else set()
    images = {s.Name: get_image(s) for s in stack.Services if s.Name not in pending}
    references = [*filter(None, dict.fromkeys(images.values()))]
    with ThreadPoolExecutor(_PARALLEL_LOOKUPS) as pool:
        found = dict(zip(references, pool.map(partial(_inspect, api), references), strict=True))
    outlines = {name: p.describe() for name, p in builds.programs.items()} if builds else {}
    return outlines | {name: s for name, image in images.items() if (s := found.get(image))}


def _inspect(api: ApiClient, reference: str) -> ImageSettings | None:
    try:
        image = api.get(api_path("images", *reference.split("/"), "json"), _LocalImage)
    except SkepError:  # the plan says that the image cannot be read
        return None
    return describe_image(image.Config or ContainerConfig(), image.Architecture)
