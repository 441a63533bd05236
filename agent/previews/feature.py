"""Register the step that deletes a preview's data."""

from __future__ import annotations

from typing import Final

from agent.data.runner import StepRunner
from agent.feature import NodeContext, NodeFeature
from agent.hooks import Hooks
from agent.images.cleanup.collector import ImageCollector
from agent.kept_logs.keeper import TaskLogKeeper
from agent.previews.cleanup import NodeData, delete_preview_data
from agent.previews.engine_data import EngineData
from agent.tasks.worker import TaskWorker
from skep.api.types.data.volume_steps import DeletePreviewData


def add_step(context: NodeContext, data: NodeData) -> Hooks:
    """Let the node take the step on this data."""
    worker = context.get(TaskWorker)
    context.get(StepRunner).add_handler(
        DeletePreviewData, lambda _env, step, _progress: delete_preview_data(data, worker, step)
    )
    return Hooks()


def _create(context: NodeContext) -> Hooks:
    logs, images = context.get(TaskLogKeeper), context.get(ImageCollector)
    engine = context.engine
    return add_step(context, EngineData(engine.containers, logs, images, engine.build))


FEATURE: Final = NodeFeature(_create)
