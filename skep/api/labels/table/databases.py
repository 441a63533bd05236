"""The labels that declare a service's database."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from skep.api.labels.row import Access, Label, Prerequisite, Topic, requires_opt_in
from skep.api.labels.value_types import BOOLEAN, ValueType, choice, match
from skep.api.mount_targets import clean_target

DATABASES: Final = Topic("declared databases", "reference/backup-recipes.md", "skep.database.")
MEMBER_COUNT: Final = 3
MEMBER_PROGRAM: Final = "skep-member"
"""The entrypoint of a service that `skep.failover` has expanded."""
MEMBER_SECRET: Final = "SKEP_MEMBER_SECRET"  # noqa: S105 - a name
"""With `_FILE`, the variable that names the members' secret."""


class DatabaseKind(StrEnum):
    """The databases that have a recipe. `NONE` declares that a service runs no database."""

    NONE = "none"
    POSTGRES = "postgres"
    MYSQL = "mysql"
    MARIADB = "mariadb"
    MONGODB = "mongodb"
    REDIS = "redis"
    SQLITE = "sqlite"


DATABASE: Final[Label[DatabaseKind]] = Label(
    name="skep.database",
    type=choice(DatabaseKind),
    topic=DATABASES,
    since="0.5.0",
    access=Access.USER,
    default_note="guessed from the image, the command and the mounts; a guessed database gets no "
    "recipe",
    needs=(
        Prerequisite(
            "the mode replicated, unless it is none",
            is_met_by_service=lambda spec: (
                spec.Mode.Replicated or DATABASE.read(spec.Labels) is DatabaseKind.NONE
            ),
        ),
    ),
    replaces_tasks=True,
    help="The database that the service runs. Its recipe provides a health check, consistent "
    "backups, a single writer, and password changes.",
)
DATABASE_PATH: Final = Label(
    name="skep.database.path",
    type=ValueType(
        "text",
        "a path in the container, such as /data/app.db",
        lambda value: clean_target(match(r"/[\w ./@+=-]*\w/?", value)[0]),
        "",
    ),
    topic=DATABASES,
    since="0.5.0",
    access=Access.USER,
    default_note="the folder that the command, `PGDATA` or the official image names",
    needs=(requires_opt_in(DATABASE),),
    max_length=1000,
    replaces_tasks=True,
    is_public=True,
    help="SQLite's file, or the folder with a server's data.",
)
FAILOVER: Final[Label[bool]] = Label(
    name="skep.failover",
    type=BOOLEAN,
    topic=Topic("databases that fail over", "reference/failover.md"),
    since="0.5.0",
    access=Access.USER,
    default="false",
    needs=(
        Prerequisite(f"{DATABASE}=postgres"),
        # The client drops the label when it expands the service.
        Prerequisite(
            "`skep stack deploy` of Skep 0.5.0 or later, which turns the service into its members",
            lambda labels: not FAILOVER.read(labels),
        ),
    ),
    help="Runs PostgreSQL as three members on three nodes, with Patroni and etcd. The loss of one "
    "node then loses no acknowledged commit.",
)
