"""The *first start* of a task on new data, in which a database creates its files.

The official images run their init scripts on a temporary server. It passes the usual health checks,
but accepts no connections from other containers. They never repeat an interrupted initialization.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from skep.api.databases import is_database, is_database_server
from skep.process.times import MINUTE_NS

FIRST_START_LABEL: Final = "internal.skep.first-start"
"""Marks a task, and its container, whose data is new."""
NEW_DATABASE: Final = "database"
"""The label's value on a container that initializes a database."""

START_PERIOD_NS: Final = 5 * MINUTE_NS
"""The default start period of a stack's health check, which is half the default deploy deadline.

It is long because Compose, unlike a swarm, never stops unhealthy containers.
"""

_IMAGE_WITH_INIT_SCRIPTS: Final = re.compile(
    r"(?:postg|pgvector|timescale|mysql|mariadb|percona|mongo|clickhouse|influx)[^/]*$"
)


def initializes_database(image: str, command: Sequence[str], target: str) -> bool:
    """Return whether a container creates a database in a new mount, once and in several steps."""
    has_init_scripts = bool(_IMAGE_WITH_INIT_SCRIPTS.search(image)) or is_database("", target)
    is_server = is_database_server(image, command) or not command
    return has_init_scripts and is_server and is_database(image, target)
