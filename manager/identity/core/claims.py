"""The claims of identity tokens.

Vault inserts claims into the paths of its policies, so no claim may contain `/`, `*` or `+`. It
keeps one entity for each `sub`, so `sub` names a service and not each of its tasks.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from manager.identity.core.settings import get_issuer
from manager.state.objects.cluster import Cluster
from manager.state.objects.task import Task
from skep.api.errors import InvalidArgument
from skep.api.labels.identity_token import LOGIN_LIFETIME_S
from skep.api.labels.table.privileges import SYNC_AUDIENCE
from skep.api.types.stacks import NAMESPACE_LABEL
from skep.process.times import SECOND_NS

NO_STACK: Final = "_"
"""The claim `stack` outside a stack. No stack has this name."""

CLOCK_SKEW_S: Final = 60

_SAFE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,252}")


class TokenRequest(Struct, frozen=True):
    """A token to be signed. `subject` has the claims that say whose token it is."""

    subject: Mapping[str, str]
    audience: str
    lifetime_s: int = LOGIN_LIFETIME_S


def get_stack(owner: str, labels: Mapping[str, str]) -> str:
    """Return the claim `stack`, given an object's `owner` and labels. Errors: InvalidArgument."""
    stack = owner or labels.get(NAMESPACE_LABEL, "")
    if stack and not _SAFE_NAME.fullmatch(stack):
        raise InvalidArgument(
            f"the stack {json.dumps(stack[:64])} cannot have an identity: its name must start with "
            "a letter or digit, and have only letters, digits, `-`, `_` and `.`"
        )
    return stack or NO_STACK


def describe_task(task: Task, owner: str, hostname: str) -> dict[str, str]:
    """Return the subject of a task's token. Errors: InvalidArgument."""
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
    """Return the token with which the leader reads the synced secrets of one stack."""
    subject = {"sub": _format_subject("sync", stack), "kind": "sync", "stack": stack}
    return TokenRequest(subject, SYNC_AUDIENCE)


def _format_subject(*names: str) -> str:
    """Return the claim `sub`, with `!` before each capital letter.

    Vault ignores the case of `sub`, so the stacks `Shop` and `shop` would share their rights.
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
