"""Look up the environment that a stack runs, and the stacks that are previews."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.preview import Preview
from manager.state.queries.stacks import find_latest
from skep.api.types.deploys.environments import StackEnvironment


def find_environment(state: View | Transaction, stack: str) -> StackEnvironment | None:
    """Return the environment that a stack runs, if any."""
    latest = find_latest(state, stack)
    return None if latest is None else latest.environment


def find_preview(state: View | Transaction, stack: str) -> Preview | None:
    """Return a stack's preview, until the end of its removal; None for a permanent stack."""
    latest = find_latest(state, stack)
    return None if latest is None else latest.preview


def get_preview_id(state: View | Transaction, stack: str) -> str:
    """Return the id of a stack's preview; "" if it has none."""
    preview = find_preview(state.unfiltered, stack)
    return "" if preview is None else preview.id


def list_previews(state: View | Transaction) -> dict[str, Preview]:
    """Return the previews by stack, including those without services."""
    stacks = sorted({revision.stack for revision in state.stack_revisions if revision.preview})
    return {stack: preview for stack in stacks if (preview := find_preview(state, stack))}


def list_uncleaned_nodes(state: View | Transaction, stack: str) -> list[Node]:
    """Return the nodes that may still have the data of a stack's removed previews."""
    return [node for node in state.unfiltered.nodes.scan() if node.has_ended_preview(stack)]
