"""Format compatibility: this version reads earlier releases' data, and both read node messages.

To fix a failure here: a field that is stored or sent may be added, with a default; it is never
removed, renamed or given another type. See docs/reference/formats.md.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

import pytest

from agent.overlay import journal as overlay_journal
from agent.swarm.core.node_state import VERSION as NODE_VERSION
from engine.adapters.database import MIGRATIONS as ENGINE_MIGRATIONS
from manager.raft.storage.tables import MIGRATIONS as RAFT_MIGRATIONS
from manager.state.core import additions
from manager.state.core.migrate import SCHEMA
from skep.api import wire_version
from skep.api.compatibility import CompatibilityLevel, get_newest_level
from skep.api.formats import CLUSTER_SCHEMA, FILES, MIN_RELEASE_BY_SCHEMA
from skep.pki.keyring import KeyFile
from skep.process.sqlite import migrate, open_database
from tests.formats.shapes import FORMATS, Shape, shape_of

RELEASES = sorted((Path(__file__).parents[1] / "data" / "formats").glob("*.txt"))
FORMATS_PAGE = Path(__file__).parents[2] / "docs/reference/formats.md"

# The version of each format in the code; the docs and the upgrade check must agree with it.
VERSIONS: Mapping[str, int] = {
    "engine.db": len(ENGINE_MIGRATIONS),
    "tasks.db": len(ENGINE_MIGRATIONS),
    "overlay.journal": overlay_journal.VERSION,
    "node.json": NODE_VERSION,
    "keys.json": KeyFile(kek_digest="", keys=()).version,
    "raft.db": len(RAFT_MIGRATIONS),
    "cluster state": SCHEMA,
    "node messages": wire_version.VERSION,
}
# Formats that mixed versions read register each added field with the version that added it.
REGISTERED_FIELDS = {"cluster state": additions.FIELDS, "node messages": wire_version.ADDED_FIELDS}
# Each release adds its own level to these, which is stored only once all managers run that release.
LEVEL_ENUMS = {"CompatibilityLevel", "StackDefaults"}
# These values are stored only together with a registered field, which keeps them from old managers.
GUARDED_VALUES = {"VolumeOperationKind": {"trial", "copy"}, "DeployPhase": {"data"}}

ENGINE_DB_VERSION_1 = """
CREATE TABLE schema (version INTEGER NOT NULL);
CREATE TABLE records (
    kind VARCHAR NOT NULL, "key" VARCHAR NOT NULL, document BLOB NOT NULL, PRIMARY KEY (kind, "key")
) WITHOUT ROWID;
INSERT INTO schema VALUES (1);
"""
RAFT_DB_VERSION_1 = """
CREATE TABLE schema (version INTEGER NOT NULL);
CREATE TABLE state (
    id INTEGER NOT NULL, payload BLOB NOT NULL, checksum INTEGER NOT NULL, PRIMARY KEY (id)
);
CREATE TABLE log (
    position INTEGER NOT NULL, term INTEGER NOT NULL, kind INTEGER NOT NULL, payload BLOB NOT NULL,
    checksum INTEGER NOT NULL, PRIMARY KEY (position)
);
CREATE TABLE snapshot (
    handle INTEGER NOT NULL, payload BLOB NOT NULL, checksum INTEGER NOT NULL, PRIMARY KEY (handle)
);
CREATE TABLE piece (
    handle INTEGER NOT NULL, number INTEGER NOT NULL, payload BLOB NOT NULL,
    checksum INTEGER NOT NULL, PRIMARY KEY (handle, number)
);
INSERT INTO schema VALUES (1);
"""


def read_shapes(release: Path) -> dict[str, Shape]:
    """Return a release's shapes by format; formats that were added later are empty."""
    shapes: dict[str, Shape] = {name: {} for name in FORMATS}
    for line in release.read_text().splitlines():
        if line.startswith("# "):
            shape = shapes[line.removeprefix("# ")] = {}
        else:
            name, _, kind = line.partition(": ")
            shape[name] = kind
    return shapes


def _added_fields(before: Shape, now: Shape) -> set[str]:
    """Return the new fields of Structs that a release already had."""
    structs = {field.partition(".")[0] for field in before}
    return {field for field in now if field not in before and field.partition(".")[0] in structs}


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
@pytest.mark.parametrize("name", FORMATS)
def test_released_fields_keep_their_names_and_types(release: Path, name: str) -> None:
    before, now = read_shapes(release)[name], shape_of(FORMATS[name])
    for enum in LEVEL_ENUMS & now.keys():
        levels = map(CompatibilityLevel, now[enum].split())
        newest = get_newest_level(release.stem)
        now[enum] = " ".join(level for level in levels if not newest.is_below(level))
    for enum in GUARDED_VALUES.keys() & before.keys():
        added = GUARDED_VALUES[enum] - {*before[enum].split()}
        now[enum] = " ".join(value for value in now[enum].split() if value not in added)

    assert {field: kind for field, kind in before.items() if now.get(field) != kind} == {}


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
@pytest.mark.parametrize("name", FORMATS)
def test_added_fields_are_optional(release: Path, name: str) -> None:
    before, now = read_shapes(release)[name], shape_of(FORMATS[name])

    assert {field for field in _added_fields(before, now) if not now[field].endswith("?")} == set()


@pytest.mark.parametrize("name", REGISTERED_FIELDS)
def test_added_fields_are_registered_with_their_version(name: str) -> None:
    """Older nodes would silently drop an unregistered field."""
    now = shape_of(FORMATS[name])
    added = {field for path in RELEASES for field in _added_fields(read_shapes(path)[name], now)}
    registered = {
        f"{kind.__name__}.{field}"
        for kind, fields in REGISTERED_FIELDS[name].items()
        for field in fields
    }

    assert added == registered


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
def test_released_schema_gains_no_field(release: Path) -> None:
    """The release's managers claim to read that schema, and would drop the field."""
    [schema] = (n for n, version in MIN_RELEASE_BY_SCHEMA.items() if version == release.stem)
    released = read_shapes(release)["cluster state"]
    added = _added_fields(released, shape_of(FORMATS["cluster state"]))
    of_schema = {
        f"{kind.__name__}.{field}"
        for kind, fields in additions.FIELDS.items()
        for field, since in fields.items()
        if since <= schema
    }

    assert added & of_schema == set()


def test_upgrade_check_uses_the_actual_format_versions() -> None:
    declared = {Path(name).name: version for name, version in FILES.items()}

    assert {**declared, "cluster state": CLUSTER_SCHEMA}.items() <= VERSIONS.items()


def test_docs_list_every_format_with_its_version() -> None:
    rows = dict(re.findall(r"^\| `?([^|`]+)`? \| (\d+) \|", FORMATS_PAGE.read_text(), re.MULTILINE))

    assert {name: str(version) for name, version in VERSIONS.items()}.items() <= rows.items()


@pytest.mark.parametrize(
    ("migrations", "released"),
    [(ENGINE_MIGRATIONS, ENGINE_DB_VERSION_1), (RAFT_MIGRATIONS, RAFT_DB_VERSION_1)],
    ids=["engine.db", "raft.db"],
)
def test_new_database_equals_a_migrated_one_of_the_first_release(
    tmp_path: Path, migrations, released: str
) -> None:
    def dump_migrated(path: Path, script: str) -> list[str]:
        with closing(sqlite3.connect(path)) as database:
            database.executescript(script)
            with open_database(path, "rw") as connection:
                migrate(connection, migrations)
            return [re.sub(r"\s", "", statement) for statement in database.iterdump()]

    assert dump_migrated(tmp_path / "new.db", "") == dump_migrated(tmp_path / "old.db", released)
