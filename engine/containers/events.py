"""Publish container events."""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord


def publish_event(
    env: ContainersEnv, record: ContainerRecord, action: str, **attributes: str
) -> None:
    """Publish an event with the attributes of all container events: labels, image and name."""
    labels = record.config.Labels or {}
    all_attributes = {**labels, "image": record.image_ref, "name": record.name, **attributes}
    env.events.publish("container", action, record.id, all_attributes, owner=record.stack)
