"""Register the reports and the routes of the node's named volumes."""

from __future__ import annotations

from functools import partial
from typing import Final

from agent.data.inventory import list_volumes_with_writers
from agent.feature import NodeContext, NodeFeature
from agent.hooks import Hooks
from agent.inventory import routes
from agent.inventory.reporter import VolumeReporter


def build_hooks(reporter: VolumeReporter) -> Hooks:
    """Return the hooks that report the volumes in each session."""
    return Hooks(session_loops=lambda link: {"volume inventory": partial(reporter.run, link)})


def _create(context: NodeContext) -> Hooks:
    containers = context.engine.containers
    changed = containers.volumes.store.changed
    containers.store.on_mounting_change = changed.notify
    reporter = VolumeReporter(
        partial(list_volumes_with_writers, containers), changed, context.clock
    )
    return build_hooks(reporter)


FEATURE: Final = NodeFeature(_create, routers=(routes.router,))
