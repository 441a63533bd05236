"""A load compares its server with the inventory at the end of its dump."""

import os
import subprocess

import pytest
from msgspec.structs import replace

from skep.api.recipes.inventory import COMPARED, DIFFERENCE, NOT_COMPARED, PERMITS_DIFFERENCES
from tests.unit.skep.api.recipes.databases import declare

DUMP = 'announce_inventory; printf "a\\0b"; write_inventory "$RECORDED"'
LOAD = 'take_inventory; head -c "$dump_bytes" | tail -c 3'


@pytest.fixture(params=["sh", "bash --posix"])
def load(request, tmp_path):
    """Dump and load with a recipe whose inventories are given. Return the exit code and verdict."""

    def run(recorded, loaded, dump=DUMP, **variables):
        database = declare("sqlite")
        recipe = replace(database.recipe, dump=dump, load=LOAD, inventory='printf %s "$LOADED"')
        database, path = replace(database, recipe=recipe), tmp_path / "dump"
        shell = [*request.param.split(), "-c"]
        env = os.environ | variables | {"RECORDED": recorded, "LOADED": loaded}
        path.write_bytes(subprocess.check_output([*shell, database.build_dump()], env=env))
        with path.open() as stdin:
            command = [*shell, database.build_load()]
            result = subprocess.run(command, env=env, stdin=stdin, capture_output=True, check=False)
        assert result.stdout in (b"a\0b", b"")
        return result.returncode, result.stderr.decode().splitlines()

    return run


def test_server_may_have_more_items_and_newer_versions(load):
    odd = 'table it\'s "$(a)" \\n\r%s ä\t1'
    recorded = f"{odd}\nserver\t>=9.6\nrows of b\t3\naccount c\n+file\tother"
    loaded = f"{odd}\nserver\t9.10\nrows of b\t*\naccount c\tx\naccount d"

    assert load(recorded, loaded) == (0, [f"{COMPARED}all 4 items of the dump's inventory match"])


@pytest.mark.parametrize(
    ("recorded", "loaded", "difference"),
    [
        ("table a", "", "table a: missing"),
        ("rows of a\t3", "rows of a\t2", "rows of a: 2, but the dump has 3"),
        ("server\t>=18", "server\t17", "server: 17, but the dump has 18"),
        ("setting a\t#secret", "setting a\t#other", "setting a: changed"),
    ],
)
def test_difference_fails_the_load_unless_it_is_permitted(load, recorded, loaded, difference):
    lines = [DIFFERENCE + difference]

    assert load(recorded, loaded) == (1, lines)
    assert load(recorded, loaded, **{PERMITS_DIFFERENCES: "true"}) == (0, lines)


def test_many_differences_are_counted(load):
    code, lines = load("\n".join(f"table {n}" for n in range(30)), "")

    assert (code, len(lines), lines[-1]) == (1, 6, f"{DIFFERENCE}and 25 more")


def test_earlier_dump_is_loaded_but_not_compared(load):
    assert load("", "", dump='printf "a\\0b"') == (0, [f"{NOT_COMPARED}the dump has no inventory"])


def test_truncated_dump_is_refused(load):
    dump = f"({DUMP}) | head -c -4"

    assert load("table a", "table a", dump=dump) == (1, [f"{DIFFERENCE}the dump is truncated"])
