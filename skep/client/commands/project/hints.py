"""Suggest the project's names and daily verbs in `skep secret`, `config` and `volume`."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from contextlib import suppress
from http import HTTPStatus

from skep.api.behavior_changes.v0_5 import PROJECT_HINTS
from skep.api.errors import SkepError
from skep.api.types.data.volume_listing import VolumeListing
from skep.client.commands.project.lookup import (
    fetch_stack,
    find_optional_project,
    suggest_daily_verbs,
)
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.connection.node import is_change_disabled
from skep.client.core.project import ProjectOutline
from skep.client.output.hints import format_command

_Run = Callable[[argparse.Namespace], int | None]


def with_name_hint(kind: str, run: _Run) -> _Run:
    """Wrap a command, so that its error for an unknown `args.name` suggests the full name."""

    def run_with_hint(args: argparse.Namespace) -> int | None:
        try:
            return run(args)
        except ErrorResponse as error:
            error.message += suggest_full_name(args, kind, args.name, error)
            raise

    return run_with_hint


def suggest_full_name(
    args: argparse.Namespace, kind: str, name: str | None, error: ErrorResponse
) -> str:
    """Return a further line for an error, if the project has a secret or config of this name."""
    if name and error.http_status in (HTTPStatus.NOT_FOUND, HTTPStatus.FORBIDDEN):
        with suppress(SkepError):
            api = connect(args)
            if project := _find_project(api):
                full_name = f"{project.stack}_{name}"
                api.call("GET", api_path(f"{kind}s", full_name, "versions"))
                return _format_suggestion(kind, full_name)
    return ""


def with_volume_hint(run: _Run) -> _Run:
    """Wrap a command, so that its error for an unknown volume suggests the full name."""

    def run_with_hint(args: argparse.Namespace) -> int | None:
        try:
            return run(args)
        except ErrorResponse as error:
            if error.http_status in (HTTPStatus.NOT_FOUND, HTTPStatus.FORBIDDEN):
                names = args.volumes if "volumes" in args else [args.volume]
                error.message += _suggest_volume(connect(args), names)
            raise

    return run_with_hint


def _suggest_volume(api: ApiClient, names: Sequence[str]) -> str:
    with suppress(SkepError):
        if project := _find_project(api):
            known = {volume.Name for volume in api.get("/cluster/volumes", VolumeListing).Items}
            for name in names:
                if name not in known and (full_name := f"{project.stack}_{name}") in known:
                    return _format_suggestion("volume", full_name)
    return ""


def _format_suggestion(kind: str, full_name: str) -> str:
    return f"\nDid you mean {full_name}? A stack's {kind}s have its name as a prefix."


def suggest_promotion(api: ApiClient, service: str) -> str:
    """Return the command that promotes a service: the daily verb, if it is the project's."""
    command = f"skep rollout promote {service}"
    with suppress(SkepError):
        if project := _find_project(api):
            names = {member.Name for member in fetch_stack(api, project).Services}
            with suggest_daily_verbs(project.stack, names):
                return format_command(command)
    return command


def _find_project(api: ApiClient) -> ProjectOutline | None:
    project = find_optional_project(argparse.Namespace())
    return None if project is None or is_change_disabled(api, PROJECT_HINTS) else project
