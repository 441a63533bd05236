"""What an earlier release stored is read by this one; what nodes say, by both.

To fix a failure here: a field that is stored or sent may be added, with a default; it is never
removed, renamed or given another type. See docs/formats.md.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

import pytest

from agent.core.node_state import VERSION as NODE_VERSION
from api import wire_version
from api.formats import CLUSTER_SCHEMA, FILES
from engine.adapters.migrate import STEPS as ENGINE_STEPS
from manager.adapters.raft_tables import STEPS as RAFT_STEPS
from manager.core.store import additions
from manager.core.store.migrate import SCHEMA
from pki.keyring import KeyFile
from tests.formats.shapes import FORMATS, Shape, shape_of

RELEASES = sorted((Path(__file__).parents[1] / "data" / "formats").glob("*.txt"))
TABLE = Path(__file__).parents[2] / "docs" / "formats.md"

# What the code says of each format, beside what is told of it.
VERSIONS: Mapping[str, int] = {
    "engine.db": len(ENGINE_STEPS),
    "tasks.db": len(ENGINE_STEPS),
    "node.json": NODE_VERSION,
    "keys.json": KeyFile(kek_digest="", keys=()).version,
    "raft.db": len(RAFT_STEPS),
    "cluster state": SCHEMA,
    "node messages": wire_version.VERSION,
}
# What several versions read at once names each added field, with the version that brought it.
NAMED = {"cluster state": additions.FIELDS, "node messages": wire_version.ADDED}


def shapes_in(release: Path) -> dict[str, Shape]:
    """Return what a release stores and sends, by format; nothing of those that came later."""
    found: dict[str, Shape] = {name: {} for name in FORMATS}
    for line in release.read_text().splitlines():
        if line.startswith("# "):
            shape = found[line.removeprefix("# ")] = {}
        else:
            name, _, kind = line.partition(": ")
            shape[name] = kind
    return found


def _added(before: Shape, now: Shape) -> set[str]:
    """Return the new fields of Structs that a release already had."""
    structs = {field.partition(".")[0] for field in before}
    return {field for field in now if field not in before and field.partition(".")[0] in structs}


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
@pytest.mark.parametrize("name", FORMATS)
def test_what_a_release_wrote_is_still_read(release: Path, name: str) -> None:
    before, now = shapes_in(release)[name], shape_of(FORMATS[name])

    assert {} == {field: kind for field, kind in before.items() if now.get(field) != kind}


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
@pytest.mark.parametrize("name", FORMATS)
def test_a_new_field_may_lack_in_what_is_there(release: Path, name: str) -> None:
    before, now = shapes_in(release)[name], shape_of(FORMATS[name])

    assert {field for field in _added(before, now) if not now[field].endswith("?")} == set()


@pytest.mark.parametrize("name", NAMED)
def test_a_field_that_older_nodes_do_not_know_is_named_with_its_version(name: str) -> None:
    """Without that, it would be lost on them without a word."""
    now = shape_of(FORMATS[name])
    added = {field for path in RELEASES for field in _added(shapes_in(path)[name], now)}
    named = {f"{kind.__name__}.{field}" for kind, fields in NAMED[name].items() for field in fields}

    assert added == named


def test_the_versions_that_an_upgrade_is_checked_by_are_the_real_ones() -> None:
    told = {Path(name).name: version for name, version in FILES.items()}

    assert {**told, "cluster state": CLUSTER_SCHEMA}.items() <= VERSIONS.items()


def test_the_table_of_formats_has_a_row_for_each_and_its_version() -> None:
    rows = dict(re.findall(r"^\| `?([^|`]+)`? \| (\d+) \|", TABLE.read_text(), re.MULTILINE))

    assert {name: str(version) for name, version in VERSIONS.items()}.items() <= rows.items()
