"""Publish image events."""

from __future__ import annotations

from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord


def publish_event(env: ImagesEnv, action: str, image: ImageRecord, name: str = "") -> None:
    """Publish an image event, whose attributes are the image's labels and its name."""
    attributes = {**(image.config.Labels or {}), "name": name or image.id}
    env.events.publish("image", action, image.id, attributes, env.event_owner)
