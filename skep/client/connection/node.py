"""Fetch the compatibility level and the health problems of a daemon or manager."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.compatibility import (
    NEWEST_LEVEL,
    Compatibility,
    CompatibilityLevel,
    get_level_of_release,
    get_newest_level,
)
from skep.api.errors import SkepError
from skep.api.types.monitoring.overview import Finding, NodeDiagnosis
from skep.api.versions import SKEP_COMPONENT
from skep.client.connection.api_client import ApiClient, ErrorResponse

CLUSTER_PATH = "/cluster/compatibility"
NODE_PATH = "/skep/compatibility"

_TIMEOUT_S: Final = 20.0


def fetch_compatibility_level(api: ApiClient) -> CompatibilityLevel:
    """Return the cluster's level, or the node's if it is not a manager. Errors: SkepError."""
    with suppress(ErrorResponse):
        return api.get(CLUSTER_PATH, Compatibility).Level
    return fetch_node_level(api)


def fetch_node_level(api: ApiClient) -> CompatibilityLevel:
    """Return a node's compatibility level without contacting a manager. Errors: SkepError."""
    try:
        return api.get(NODE_PATH, Compatibility).Level
    except ErrorResponse as error:
        if error.http_status != 404:
            raise
    # Releases before 0.4.0 report no level, so derive it from `Version`. Since 0.3.0, that field
    # holds a Docker version number instead of Skep's.
    return get_level_of_release(api.get("/version", dict[str, Any]).get("Version", ""))


def is_change_disabled(api: ApiClient, change: BehaviorChange) -> bool:
    """Return whether the server's compatibility level disables a behaviour change."""
    try:
        level = fetch_compatibility_level(api)
    except SkepError:  # the command's own request reports the error, or waits for the server
        level = NEWEST_LEVEL
    return change.is_disabled_at(level)


def require_level_support(api: ApiClient, level: CompatibilityLevel, option: str) -> None:
    """Fail if the server's release does not know a level that `option` names. Errors: SkepError."""
    version = api.get("/version", dict[str, Any])
    components = {part["Name"]: part["Version"] for part in version.get("Components") or ()}
    release = components.get(SKEP_COMPONENT) or version.get("Version", "")
    if get_newest_level(release).is_below(level):
        raise SkepError(f"{option} needs Skep {level}, and the server runs {release}: upgrade it")


def require_flag_support(api: ApiClient, flags: Sequence[str]) -> None:
    """Fail if the manager would ignore flags that were added in 0.4.0. Errors: SkepError.

    Only the connected manager is checked: if it runs 0.4.0, it rejects these flags as long as any
    other manager is older.
    """
    try:
        if flags:
            api.get(CLUSTER_PATH, Compatibility)
    except ErrorResponse as error:
        if error.http_status != 404:
            raise
        raise SkepError(
            f"the managers need release 0.4.0 for {' and '.join(flags)}: upgrade them first"
        ) from error


def fetch_node_problems(api: ApiClient, *, should_probe_paths: bool) -> list[Finding]:
    """Return a node's problems. Nodes on 0.3.0 and managers without an engine report none."""
    query = {"probe": 1 if should_probe_paths else None}
    try:
        return api.get("/skep/health", NodeDiagnosis, query=query, timeout_s=_TIMEOUT_S).Problems
    except ErrorResponse as error:
        if error.http_status in (HTTPStatus.NOT_FOUND, HTTPStatus.NOT_IMPLEMENTED):
            return []
        raise
