"""Decide which identity tokens a node gets for a task, and build their claims.

Vault inserts claims into the paths of its policies, so no claim may contain `/`, `*` or `+`. It
keeps one entity for each `sub`, so `sub` names a service and not each of its tasks.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from msgspec import Struct

from manager.identity.core.settings import get_issuer
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.objects.cluster import Cluster
from manager.state.objects.task import Task
from manager.state.queries.task_state import is_terminal
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Forbidden, InvalidArgument
from skep.api.labels.identity_token import LOGIN_LIFETIME_S, VAULT_AUDIENCE, parse_token_settings
from skep.api.labels.table.privileges import SYNC_AUDIENCE
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS
from skep.vault.core.sources import is_leased

NO_STACK: Final = "_"
"""The `stack` claim of an object that belongs to no stack. It is not a valid stack name."""

CLOCK_SKEW_S: Final = 60

_SAFE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,252}")


class TokenRefused(Forbidden):
    """The node is not authorized to get the requested token."""


def authorize_token(
    view: View, node_id: str, task_id: str, audience: str, lifetime_s: int
) -> TokenRequest:
    """Authorize a node's request for a token; a lifetime of 0 selects the maximum.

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
    """Map each audience that a task requests to the maximum token lifetime, in seconds."""
    audiences = {}
    with suppress(InvalidSpec):  # older releases did not validate the labels
        if settings := parse_token_settings(task.service_labels):
            audiences[settings.audience] = settings.lifetime_s
    if has_leased_secret(view, task):
        audiences.setdefault(VAULT_AUDIENCE, LOGIN_LIFETIME_S)
    return audiences


def has_leased_secret(view: View, task: Task) -> bool:
    """Return whether a task uses a leased secret, for which its node must log in to Vault."""
    secrets = map(view.secrets.get, list_secret_and_config_ids(task.spec))
    return any(secret is not None and is_leased(secret.spec) for secret in secrets)


def _is_live(task: Task) -> bool:
    """Return whether a service task is meant to run and has not ended.

    The desired state is checked too, so a node cannot keep getting tokens by hiding a task's exit.
    """
    return (
        bool(task.service_id)
        and task.desired_state <= TaskState.COMPLETE
        and not is_terminal(task.status.State)
    )


class TokenRequest(Struct, frozen=True):
    """A token to be signed. `subject` holds the claims that identify the bearer."""

    subject: Mapping[str, str]
    audience: str
    lifetime_s: int = LOGIN_LIFETIME_S


def get_stack(owner: str, labels: Mapping[str, str]) -> str:
    """Return the `stack` claim, given an object's `owner` and labels. Errors: InvalidArgument."""
    stack = owner or labels.get(NAMESPACE_LABEL, "")
    if stack and not _SAFE_NAME.fullmatch(stack):
        raise InvalidArgument(
            f"the stack {json.dumps(stack[:64])} cannot have an identity: its name must start with "
            "a letter or digit, and have only letters, digits, `-`, `_` and `.`"
        )
    return stack or NO_STACK


def describe_task(task: Task, owner: str, hostname: str) -> dict[str, str]:
    """Return the claims that identify a task in its token. Errors: InvalidArgument."""
    stack = get_stack(owner, task.service_labels)
    return {
        "sub": _format_subject("service", stack, task.service_name),
        "kind": "task",
        "stack": stack,
        "service": task.service_name,
        "service_id": task.service_id,
        "task": task.name,
        "task_id": task.id,
        "node": hostname if _SAFE_NAME.fullmatch(hostname) else task.node_id,
        "node_id": task.node_id,
    }


def build_sync_request(stack: str) -> TokenRequest:
    """Return the request for the token that the leader uses to read a stack's synced secrets."""
    subject = {"sub": _format_subject("sync", stack), "kind": "sync", "stack": stack}
    return TokenRequest(subject, SYNC_AUDIENCE)


def _format_subject(*names: str) -> str:
    """Return the `sub` claim, with `!` before each capital letter.

    Vault ignores the case of `sub`, so the stacks `Shop` and `shop` would share their permissions.
    """
    return re.sub("[A-Z]", r"!\g<0>", ":".join(names))


def build_claims(
    cluster: Cluster, request: TokenRequest, now_ns: int, token_id: str
) -> dict[str, str | int]:
    """Return all claims of a token."""
    now_s = now_ns // SECOND_NS
    return {
        **request.subject,
        "iss": get_issuer(cluster),
        "aud": request.audience,
        "iat": now_s,
        "nbf": now_s - CLOCK_SKEW_S,
        "exp": now_s + request.lifetime_s,
        "jti": token_id,
        "cluster_id": cluster.id,
    }
