"""Build a stack for the checks of first starts."""

from __future__ import annotations

from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack

IMAGE = "postgres:17.1"


def build_stack(image=IMAGE):
    return stack(app("db", volume("shop_data"), image=image, networks=("default",)))
