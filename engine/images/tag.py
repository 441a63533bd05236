"""Tag an image (`docker tag`)."""

from __future__ import annotations

from msgspec.structs import replace

from engine.core.images.image_names import parse_new_tag
from engine.images.env import ImagesEnv
from engine.images.events import publish_event


async def tag(env: ImagesEnv, ref: str, repository: str, tag_name: str) -> None:
    """Point `repository:tag_name` to the image of `ref`, replacing its previous target.

    Errors:  NoSuchImage, InvalidArgument.
    """
    image = env.store.resolve(ref)
    target = parse_new_tag(repository, tag_name)
    env.check_names([target])
    tagged = replace(image, tagged_ns=env.clock.now_ns())
    await env.store.tag(str(target), tagged, env.store.find_index(ref))
    publish_event(env, "tag", image, target.familiar)
