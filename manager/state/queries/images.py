"""Read the image of a task, or of a service's template."""

from __future__ import annotations

from skep.api.types.tasks import TaskSpec


def get_image(spec: TaskSpec) -> str:
    """Return the image's reference; "" for a task without a container."""
    return "" if spec.ContainerSpec is None else spec.ContainerSpec.Image
