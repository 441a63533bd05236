"""Update a local image whose tag has moved in its registry."""

from __future__ import annotations

from engine.images.distribution import inspect_distribution
from engine.images.env import ImagesEnv
from engine.images.pull import pull
from skep.api.references import DEFAULT_DOMAIN, Reference, parse_normalized
from skep.api.types.registry import AuthConfig

_TIMEOUT_S = 5.0
"""A short timeout: if the registry does not respond, the task can use the local image."""


async def refresh_tag(env: ImagesEnv, name: str, auth: AuthConfig | None) -> None:
    """Pull a local image again if its registry has a different image under the tag.

    Image ids and pulled digests are immutable, so they are not checked. A digest reference that
    matches only a locally computed digest is pulled, because only a pull proves that the image is
    in that repository.
    Errors:  as `inspect_distribution` and `pull`; the local image is then unchanged.
    """
    if name.startswith("sha256:") or name == env.store.resolve_id(name).removeprefix("sha256:"):
        return
    reference = parse_normalized(name).with_default_tag()
    if reference.digest:
        if any("@" not in stored for stored in env.store.catalog.find_references(reference)):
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
    """Return whether a Docker Hub repository name was never pulled or pushed on this node.

    Such an image was built or loaded, and Docker Hub's image of that name is unrelated.
    """
    prefix = f"{reference.name}@"
    return reference.domain == DEFAULT_DOMAIN and not any(
        name.startswith(prefix)
        for image in env.store.all()
        for name in env.store.references(image.id)
    )
