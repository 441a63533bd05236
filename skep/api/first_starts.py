"""The *first start* of a task on new data, in which a database creates its files.

The official images run their init scripts on a temporary server. It passes the usual health checks,
but accepts no connections from other containers. They never repeat an interrupted initialization.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final

from skep.api.databases import get_program_image, is_database, is_database_server
from skep.api.labels.table.databases import DATABASE, DatabaseKind
from skep.process.times import MINUTE_NS, parse_duration_ns

FIRST_START_LABEL: Final = "internal.skep.first-start"
"""Marks a task, and its container, whose data is new."""
NEW_DATABASE: Final = "database"
"""The label's value on a container that initializes a database."""
WAIT_LIMIT_LABEL: Final = "internal.skep.first-start-limit"
"""The container's uptime at which a first start's waits end. Without it, the node does not wait."""

START_PERIOD_NS: Final = 5 * MINUTE_NS
"""The default start period of a stack's health check, which is half the default deploy deadline.

It is long because Compose, unlike a swarm, never stops unhealthy containers.
"""

_IMAGE_WITH_INIT_SCRIPTS: Final = re.compile(
    r"(?:postg|pgvector|timescale|mysql|mariadb|percona|mongo|clickhouse|influx)[^/]*$"
)


def initializes_database(
    image: str, command: Sequence[str], target: str, labels: Mapping[str, str]
) -> bool:
    """Return whether a container creates a database in a new mount, once and in several steps."""
    if kind := DATABASE.find(labels):
        is_server = is_database_server(image, command, labels)
        return is_server and kind is not DatabaseKind.REDIS and is_database(image, target, labels)
    image = get_program_image(image, labels)
    has_init_scripts = bool(_IMAGE_WITH_INIT_SCRIPTS.search(image)) or is_database("", target)
    is_server = is_database_server(image, command) or not command
    return has_init_scripts and is_server and is_database(image, target)


def get_wait_limit_ns(labels: Mapping[str, str]) -> int:
    """Return the uptime at which a container's waits on new data end; 0 without new data."""
    return parse_duration_ns(labels.get(WAIT_LIMIT_LABEL, "0s")) or 0


def compute_database_wait_s(labels: Mapping[str, str], uptime_s: float) -> float:
    """Return how much longer a node waits for a container's new database to listen."""
    is_new = labels.get(FIRST_START_LABEL) == NEW_DATABASE
    return max(get_wait_limit_ns(labels) / 1e9 - uptime_s, 0) if is_new else 0
