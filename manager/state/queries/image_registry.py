"""Find the registry of a task's image. Registry credentials are valid only for that host."""

from __future__ import annotations

from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.tasks import TaskSpec


def get_registry(template: TaskSpec) -> str:
    """Return the host of an image's or a plugin's registry; "" if there is no valid reference."""
    container = template.ContainerSpec
    try:
        if template.PluginSpec is not None:
            return parse_normalized(template.PluginSpec.remote).domain
        return "" if container is None else parse_normalized(container.Image).domain
    except InvalidReference:
        return ""
