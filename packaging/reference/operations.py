"""Format the reference page of the table of operations. A route's docstring is its summary."""

from __future__ import annotations

import inspect
from collections.abc import Mapping, Sequence
from typing import Any

from agent import swarm_wiring
from engine import wiring as engine_wiring
from manager import app as manager_app
from reference.markdown import format_table
from skep.api.access.operation import AccessLevel, Operation
from skep.api.access.roles import ADMIN, BUILT_IN_ROLES, expand_role
from skep.api.access.table import (
    BUILDKIT_OPERATIONS,
    DOCKER_OPERATIONS,
    SKEP_OPERATIONS,
    find_operation,
)

_INTRODUCTION = """\
# API operations

Every operation of the API, with the right that it needs under an [access policy](roles.md).
[The API](api.md) explains Skep's additions, and `GET /openapi.json` has their schemas.

- **right**: a verb and a kind of object. The objects that a request names can need more rights.
- **role**: the built-in roles that have the right. `admin` may call every operation.
- **since**: the release that all managers must run, for an operation that writes the cluster's
  state.
"""
_SCOPES: Mapping[AccessLevel, tuple[str, str]] = {
    AccessLevel.ADMIN: ("admin", "administrators only"),
    AccessLevel.CLUSTER: ("cluster", "users with the right in the whole cluster"),
    AccessLevel.TARGET: ("target", "users with the right in the stack of the object in the path"),
    AccessLevel.FILTERED: (
        "filtered",
        "users with the right in any scope; the response and the effect cover only their stacks",
    ),
    AccessLevel.SHARED: ("any", "users with the right in any scope"),
    AccessLevel.SELF: ("user", "every known user"),
    AccessLevel.PUBLIC: ("public", "every client, without a login"),
}
_COLUMNS = ("route", "right", "scope", "role", "since", "summary")


def format_page() -> str:
    """Return the page."""
    summaries = _read_summaries()
    parts = [_INTRODUCTION, format_table(("scope", "who may call"), _SCOPES.values())]
    for title, operations in (
        ("Skep's additions", SKEP_OPERATIONS),
        ("Docker Engine API", DOCKER_OPERATIONS),
    ):
        rows = [[*_format_row(row), summaries.get(row.name, "")] for row in operations]
        parts += [f"## {title}\n", format_table(_COLUMNS, rows)]
    parts += ["## BuildKit\n", "These gRPC calls travel inside `POST /grpc` and `POST /session`.\n"]
    parts.append(format_table(_COLUMNS[:4], [_format_row(row)[:4] for row in BUILDKIT_OPERATIONS]))
    return "\n".join(parts)


def _read_summaries() -> dict[str, str]:
    """Return the first paragraph of each route's docstring, by the name of its operation."""
    routers: Sequence[Any] = (*engine_wiring.ROUTERS, *swarm_wiring.ROUTERS, *manager_app.ROUTERS)
    summaries: dict[str, str] = {}
    for route in (route for router in routers for route in router.routes):
        summary = (inspect.getdoc(route.endpoint) or "").partition("\n\n")[0]
        for method in route.methods:
            if match := find_operation(method, route.path):
                text = " ".join(summary.partition("Errors:")[0].split())
                summaries.setdefault(match[0].name, text)
    return summaries


def _format_row(operation: Operation) -> list[str]:
    right = (operation.action, operation.resource)
    roles = [role.Name for role in BUILT_IN_ROLES if right in expand_role(role)]
    if operation.level in (AccessLevel.PUBLIC, AccessLevel.SELF):
        right_text = role_text = ""
    else:
        others = [] if operation.level is AccessLevel.ADMIN else [r for r in roles if r != ADMIN]
        right_text, role_text = " ".join(right), ", ".join(others) or ADMIN
    since = operation.since.release if operation.since else ""
    route = operation.route.replace(":path}", "}")
    return [f"`{route}`", right_text, _SCOPES[operation.level][0], role_text, since]
