"""Events of images."""

from __future__ import annotations

from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord


def tell(env: ImagesEnv, action: str, image: ImageRecord, name: str = "") -> None:
    """Publish an event of an image, with its labels."""
    attributes = {**(image.config.Labels or {}), "name": name or image.id}
    env.events.publish("image", action, image.id, attributes)
