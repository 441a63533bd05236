"""The flags that decide whether a deploy or a rollback returns secrets to earlier values."""

from __future__ import annotations

import argparse

from api.errors import SkepError
from api.types.stacks import StackDeployRequest, StackPlan, StackRollbackPlan
from client.connection.api_client import ApiClient, api_path


def add_secret_flags(parser: argparse.ArgumentParser) -> None:
    """Add --keep-secrets and --restore-secrets, which set `restore_secrets`."""
    group = parser.add_mutually_exclusive_group()
    for flag, value, text in (
        ("--keep-secrets", False, "return no secret to an earlier value"),
        ("--restore-secrets", True, "let secrets return to values that rotations have replaced"),
    ):
        group.add_argument(
            flag, dest="restore_secrets", action="store_const", const=value, help=text
        )


def fetch_rollback_plan(api: ApiClient, stack: str, request: object) -> StackRollbackPlan:
    """Return the plan of a rollback. Managers of release 0.3.0 lack its route."""
    return api.post(api_path("stacks", stack, "rollback", "plan"), StackRollbackPlan, body=request)


def check_keeps_secrets(api: ApiClient, stack: str, request: object) -> None:
    """Fail if the leader would ignore --keep-secrets, as that of release 0.3.0 does."""
    if not isinstance(request, StackDeployRequest):
        fetch_rollback_plan(api, stack, request)
        return
    check_plan_keeps_secrets(api.post(api_path("stacks", stack, "plan"), StackPlan, body=request))


def check_plan_keeps_secrets(plan: StackPlan) -> None:
    """Fail if a plan comes from a leader that has ignored --keep-secrets."""
    if plan.Defaults is None:
        raise SkepError("--keep-secrets needs release 0.4.0: upgrade the managers first")
