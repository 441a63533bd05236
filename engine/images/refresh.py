"""Update a local image whose tag has moved in its registry."""

from __future__ import annotations

from engine.images.distribution import inspect_distribution
from engine.images.env import ImagesEnv
from engine.images.pull import pull
from engine.images.retention import get_retention_name
from skep.api.references import DEFAULT_DOMAIN, Reference, parse_normalized
from skep.api.types.registry import AuthConfig

_TIMEOUT_S = 5.0
"""A short timeout: if the registry does not respond, the task can use the local image."""


async def refresh_tag(env: ImagesEnv, name: str, auth: AuthConfig | None) -> None:
    """Pull an image again if its tag now points to a different image in the registry.

    Image ids and previously pulled digest references are immutable, so they are not checked. A
    digest reference that matches only a locally computed digest is pulled, because only a pull
    proves that the image is in that repository, unless the cluster keeps it as a local image.
    Errors:  as `inspect_distribution` and `pull`. On error, the local image is left unchanged.
    """
    if name.startswith("sha256:") or name == env.store.resolve_id(name).removeprefix("sha256:"):
        return
    reference = parse_normalized(name).with_default_tag()
    if reference.digest:
        names = env.store.catalog.find_references(reference)
        if (
            any("@" not in stored for stored in names)
            and get_retention_name(reference) not in names
        ):
            await inspect_distribution(env, name, auth, _TIMEOUT_S)
            await pull(env, name, reference.digest, "", auth)
        return
    image_id = env.store.get_image_id(str(reference))
    if image_id is None or _is_local_only(env, reference):
        return
    digest = (await inspect_distribution(env, name, auth, _TIMEOUT_S)).descriptor.digest
    if env.store.get_image_id(str(reference.bare().with_digest(digest))) != image_id:
        await pull(env, str(reference), "", "", auth)


def _is_local_only(env: ImagesEnv, reference: Reference) -> bool:
    """Return whether this is a Docker Hub repository that the node never pulled from or pushed to.

    Such an image was built or loaded, and Docker Hub's image of that name is unrelated.
    """
    prefix = f"{reference.name}@"
    return reference.domain == DEFAULT_DOMAIN and not any(
        name.startswith(prefix)
        for image in env.store.all()
        for name in env.store.references(image.id)
    )
