"""Determine an object's stack from its labels."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from skep.api.access.unrestricted import Unrestricted

COMPOSE_PROJECT_LABEL: Final = "com.docker.compose.project"
STACK_LABELS: Final = ("com.docker.stack.namespace", COMPOSE_PROJECT_LABEL)

Stacks = Collection[str] | Unrestricted
"""The stacks that an operation may access."""


def find_labelled_stack(labels: Mapping[str, str] | None) -> str:
    """Return the stack or Compose project in the labels; "" if there is none."""
    return next((labels[key] for key in STACK_LABELS if labels and labels.get(key)), "")
