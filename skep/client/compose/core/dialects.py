"""Recognize a file that is written for `docker stack deploy`, among those that both accept."""

from __future__ import annotations

from typing import Final

from skep.client.compose.core.values import Section

_COMPOSE_KEYS: Final = frozenset({"build", "container_name", "expose", "links"})
_SWARM_KEYS: Final = frozenset(
    {"endpoint_mode", "labels", "mode", "placement", "rollback_config", "update_config"}
)


def is_written_for_swarm(model: Section) -> bool:
    """Return whether a model has settings that only a swarm uses, and none that only Compose does.

    `version`, `restart`, `depends_on`, replicas and resources are common in files of both kinds.
    """
    services = model.get("services", {}).values()
    if any(service.keys() & _COMPOSE_KEYS for service in services):
        return False
    contents = [*model.get("secrets", {}).values(), *model.get("configs", {}).values()]
    return any(service.get("deploy", {}).keys() & _SWARM_KEYS for service in services) or any(
        content.keys() & {"driver", "external", "template_driver"} for content in contents
    )
