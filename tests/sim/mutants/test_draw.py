"""The mutants of a source file."""

from tests.sim.mutants.draw import iter_mutants

SOURCE = """
LIMIT = 1 + 2

def first(é, b):
    log.info("called", is_low=é < b)
    return é < b

def second(é, b):
    assert é < b
    return é < b
"""


def test_each_mutant_changes_one_function_and_spares_logs_and_assertions():
    results = {}
    for name, bug in iter_mutants("a.py", SOURCE):
        assert SOURCE.count(bug.fixed) == 1
        results[name] = SOURCE.replace(bug.fixed, bug.broken).splitlines()

    assert {name: (lines[5], lines[9]) for name, lines in results.items()} == {
        "a.py first: `é < b` becomes `é <= b`": ("    return (é <= b)", "    return é < b"),
        "a.py second: `é < b` becomes `é <= b`": ("    return é < b", "    return (é <= b)"),
    }
