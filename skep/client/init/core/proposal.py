"""`Proposal`, and the facts about a project from which `skep init` derives proposals."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, NamedTuple

from skep.api.effective_config import EffectiveConfig
from skep.client.compose.core.values import Section


class Topic(StrEnum):
    """The kinds of proposals, as `--skip` names them."""

    DATABASE = "database"
    HEALTH = "health"
    HTTP = "http"
    BACKUPS = "backups"


@dataclass(frozen=True, slots=True)
class Proposal:
    """New keys for a service or a volume. Without keys, the reason says what to do by hand.

    kind:  the top-level key, `services` or `volumes`; without keys, also `folders`.
    """

    topic: Topic
    kind: str
    name: str
    reason: str
    keys: Mapping[str, Any] = field(default_factory=dict)

    @property
    def additions(self) -> dict[str, Any]:
        """The keys, nested as in the file."""
        return {self.kind: {self.name: self.keys}}


class ServiceImage(NamedTuple):
    """The image that a service runs or is built on, and the configuration as far as it is known."""

    reference: str
    config: EffectiveConfig


def get_labels(service: Section) -> Mapping[str, str]:
    """Return a service's own labels, as opposed to its containers'."""
    labels: Mapping[str, str] = service.get("deploy", {}).get("labels", {})
    return labels
