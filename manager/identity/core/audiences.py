"""Decide which tokens a node gets for a task."""

from __future__ import annotations

import json
from contextlib import suppress

from manager.identity.core.claims import TokenRequest, describe_task
from manager.state.core.query import View
from manager.state.core.secret_references import secret_and_config_ids
from manager.state.objects.task import Task
from manager.state.queries.task_state import is_terminal
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Forbidden
from skep.api.labels.identity_token import LOGIN_LIFETIME_S, VAULT_AUDIENCE, parse_token_settings
from skep.api.types.tasks import TaskState
from skep.vault.core.sources import is_leased


class TokenRefused(Forbidden):
    """The node may not have this token."""


def authorize_token(
    view: View, node_id: str, task_id: str, audience: str, lifetime_s: int
) -> TokenRequest:
    """Return the token that a node requests; a lifetime of 0 selects the maximum.

    Errors:  TokenRefused, InvalidArgument.
    """
    task, node = view.tasks.get(task_id), view.nodes.get(node_id)
    if task is None or node is None or task.node_id != node_id or not _is_live(task):
        raise TokenRefused(f"task {json.dumps(task_id[:64])} is not a live task of this node")
    max_lifetime_s = list_audiences(view, task).get(audience)
    if max_lifetime_s is None:
        raise TokenRefused(
            f"task {task.id} does not ask for tokens with the audience {json.dumps(audience[:64])}"
        )
    lifetime_s = min(lifetime_s or max_lifetime_s, max_lifetime_s)
    service = view.services.get(task.service_id)
    subject = describe_task(task, service.owner if service else "", node.description.Hostname)
    return TokenRequest(subject, audience, lifetime_s)


def list_audiences(view: View, task: Task) -> dict[str, int]:
    """Map each audience that a task asks for to the longest lifetime of its tokens, in seconds."""
    audiences = {}
    with suppress(InvalidSpec):  # older releases did not validate the labels
        if settings := parse_token_settings(task.service_labels):
            audiences[settings.audience] = settings.lifetime_s
    if has_leased_secret(view, task):
        audiences.setdefault(VAULT_AUDIENCE, LOGIN_LIFETIME_S)
    return audiences


def has_leased_secret(view: View, task: Task) -> bool:
    """Return whether a task's node logs in to Vault for it."""
    secrets = map(view.secrets.get, secret_and_config_ids(task.spec))
    return any(secret is not None and is_leased(secret.spec) for secret in secrets)


def _is_live(task: Task) -> bool:
    """Return whether a task should run. A node cannot prolong that by withholding its status."""
    return (
        bool(task.service_id)
        and task.desired_state <= TaskState.COMPLETE
        and not is_terminal(task.status.State)
    )
