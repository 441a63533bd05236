"""Flags that control whether a deploy or rollback restores secrets and shows env-file values."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, TypeVar

from msgspec.structs import replace

from skep.api.behavior_changes.v0_4 import CAREFUL_PLANS
from skep.api.errors import SkepError
from skep.api.types.stacks import (
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackRollbackPlan,
)
from skep.client.compose.core.private_values import hide_values
from skep.client.connection.api_client import ApiClient, api_path

if TYPE_CHECKING:
    from skep.client.compose.load import LoadedStack

_Result = TypeVar("_Result", StackPlan, StackRollbackPlan, StackDeployResponse)


def add_secret_flags(parser: argparse.ArgumentParser) -> None:
    """Add --keep-secrets and --restore-secrets, which set `restore_secrets`."""
    group = parser.add_mutually_exclusive_group()
    for flag, value, text in (
        ("--keep-secrets", False, "do not restore any secret to an earlier value"),
        ("--restore-secrets", True, "also restore secret values that rotations have replaced"),
    ):
        group.add_argument(
            flag, dest="restore_secrets", action="store_const", const=value, help=text
        )


def add_show_values_flag(parser: argparse.ArgumentParser) -> None:
    """Add --show-values."""
    parser.add_argument(
        "--show-values",
        action="store_true",
        help="also print values that may come from .env or env_file (never secrets)",
    )


def redact_result(
    result: _Result, args: argparse.Namespace, loaded: LoadedStack | None = None
) -> _Result:
    """Hide the values that may come from env files in the changes of a plan or deploy response.

    Stacks with the 0.3.0 defaults are exempt, since existing scripts may depend on the values.
    """
    if args.show_values or not (result.Defaults and result.Defaults.includes(CAREFUL_PLANS)):
        return result
    return replace(result, Changes=hide_values(result.Changes, loaded.private if loaded else None))


def fetch_rollback_plan(api: ApiClient, stack: str, request: object) -> StackRollbackPlan:
    """Return the plan of a rollback. Managers of release 0.3.0 lack this endpoint."""
    return api.post(api_path("stacks", stack, "rollback", "plan"), StackRollbackPlan, body=request)


def require_keep_secrets_support(api: ApiClient, stack: str, request: object) -> None:
    """Fail if the leader would ignore --keep-secrets, as release 0.3.0 does."""
    if not isinstance(request, StackDeployRequest):
        fetch_rollback_plan(api, stack, request)
        return
    check_plan_keeps_secrets(api.post(api_path("stacks", stack, "plan"), StackPlan, body=request))


def check_plan_keeps_secrets(plan: StackPlan) -> None:
    """Fail if the plan comes from a leader that does not support --keep-secrets."""
    if plan.Defaults is None:
        raise SkepError("--keep-secrets needs release 0.4.0: upgrade the managers first")
