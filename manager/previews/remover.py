"""Carry out the removal of a preview, on the managers and on the nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

import structlog
from msgspec.structs import replace

from manager.data.operations.steps import run_step
from manager.feature import FeatureEnv
from manager.previews.core.members import find_shared_volumes, list_unused_repositories
from manager.previews.core.progress import describe_removal, explain_activity, list_data_nodes
from manager.previews.removal import finish_removal, stop_activity
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.preview import EndedPreview
from manager.state.queries.node_status import is_up
from manager.state.queries.previews import find_preview
from manager.state.queries.stacks import find_latest
from skep.api.audit.recorder import RecordRemoval
from skep.api.errors import SkepError
from skep.api.types.data.volume_steps import DeletePreviewData
from skep.process.backoff import Backoff

log = structlog.get_logger(__name__)

_BACKOFF: Final = Backoff(initial_s=0.1, max_s=5.0)
_MAX_CONCURRENT_NODES: Final = 32
_QUIET_ATTEMPTS: Final = 6
"""A node's first failures are not stored: it may still be removing the containers."""


@dataclass(frozen=True, kw_only=True)
class PreviewsEnv(FeatureEnv):
    """The environment of the loop. `record_removal` writes to the audit log."""

    record_removal: RecordRemoval


async def remove_preview(env: PreviewsEnv, ended: EndedPreview) -> None:
    """Work on a removal until it has ended. Errors: Unavailable."""
    store, stack = env.store, ended.stack
    cleaned_ids: set[str] = set()
    attempts, last_activity = 0, ""
    while (preview := find_preview(store.view(), stack)) and preview.id == ended.id:
        if (activity := explain_activity(store.view(), stack)) != last_activity:
            attempts, last_activity = 0, activity
        if activity:
            cleaned_ids.clear()
            await store.update(partial(stop_activity, ended=ended))
        else:
            nodes = filter(is_up, list_data_nodes(store.view(), preview))
            problems = await _clean_nodes(env, [n for n in nodes if n.id not in cleaned_ids], ended)
            cleaned_ids |= {node_id for node_id, problem in problems.items() if not problem}
            if await store.update(partial(finish_removal, ended=ended, cleaned_ids=cleaned_ids)):
                await _record_end(env, stack)
                return
            problem = max(problems.values(), default="")
            if attempts >= _QUIET_ATTEMPTS and problem != preview.problem:
                await store.update(partial(_store_problem, ended, problem))
        attempts += 1
        await env.clock.sleep(_BACKOFF.delay_s(attempts))


async def clean_returned_node(env: PreviewsEnv, node_id: str) -> None:
    """Let a node delete the data of the previews that it has missed. Errors: Unavailable."""
    attempts = 0
    while (node := env.store.view().nodes.get(node_id)) and is_up(node) and node.ended_previews:
        for ended in node.ended_previews:
            problem = await _clean_node(env, node, await _build_step(env, ended))
            if not problem or (attempts >= _QUIET_ATTEMPTS and problem != ended.problem):
                await env.store.update(partial(_store_node_result, node_id, ended, problem))
        attempts += 1
        await env.clock.sleep(_BACKOFF.delay_s(attempts))


async def _clean_nodes(
    env: PreviewsEnv, nodes: Sequence[Node], ended: EndedPreview
) -> dict[str, str]:
    remaining, problems = iter(nodes), dict[str, str]()
    step = await _build_step(env, ended)

    async def clean_remaining() -> None:
        for node in remaining:
            problems[node.id] = await _clean_node(env, node, step)

    async with asyncio.TaskGroup() as group:
        for _ in nodes[:_MAX_CONCURRENT_NODES]:
            group.create_task(clean_remaining())
    return problems


async def _build_step(env: PreviewsEnv, ended: EndedPreview) -> DeletePreviewData:
    unused = list_unused_repositories(await env.store.read_current(), ended.repositories)
    return DeletePreviewData(
        PreviewID=ended.id,
        Stack=ended.stack,
        Repositories=[*ended.repositories],
        UnusedRepositories=unused,
    )


async def _clean_node(env: PreviewsEnv, node: Node, step: DeletePreviewData) -> str:
    """Let a node delete a preview's data; return why it has failed, or ""."""
    try:
        if names := await run_step(env.open_stream, node, step, list[str]):
            # A deposed leader fails here, so it cannot miss a service that mounts a volume by now.
            shared = find_shared_volumes(await env.store.read_current(), step.Stack, names)
            step = replace(step, Deletes={name: name not in shared for name in names})
            names = await run_step(env.open_stream, node, step, list[str])
    except SkepError as error:
        return error.message
    return f"{node.display_name} has found more volumes" if names else ""


async def _record_end(env: PreviewsEnv, stack: str) -> None:
    left = describe_removal(env.store.view(), stack)
    log.info("preview.removed", stack=stack, kept=left.Objects, down_nodes=left.Nodes)
    details = {"kept": ", ".join(left.Objects), "down_nodes": ", ".join(left.Nodes)}
    await env.record_removal("PreviewRemoved", stack, details)


def _store_problem(ended: EndedPreview, problem: str, tx: Transaction) -> None:
    latest = find_latest(tx, ended.stack)
    if latest and latest.preview and latest.preview.id == ended.id:
        tx.stack_revisions.update(replace(latest, preview=replace(latest.preview, problem=problem)))


def _store_node_result(node_id: str, ended: EndedPreview, problem: str, tx: Transaction) -> None:
    if (node := tx.nodes.get(node_id)) is not None:
        others = [other for other in node.ended_previews if other.id != ended.id]
        failed = [replace(ended, problem=problem)] if problem else []
        tx.nodes.update(replace(node, ended_previews=(*others, *failed)))
