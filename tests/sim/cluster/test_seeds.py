"""A few fixed seeds of the schedule. `make sim` runs a thousand."""

import subprocess
import sys

import pytest

from tests.sim.cluster.old_bugs import OLD_BUGS, ROOT
from tests.sim.cluster.oracle import Rule


def run_seeds(*arguments):
    """Run seeds in a process of their own, which has a fixed hash seed."""
    command = [sys.executable, "-m", *arguments, "--jobs", "1"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


# An even seed runs the schedule and then the episode of `--data`, which is too long for one test.
@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "options",
    [
        "--first 1",
        "--first 3",
        "--first 1 --data",
        *(f"--first {n} --blog" for n in (96, 755, 928)),
    ],
)
def test_seed_passes(options):
    result = run_seeds("tests.sim.cluster", "--seeds", "1", *options.split())

    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.slow
@pytest.mark.timeout(600)  # three schedules, and two episodes of `--data`
def test_one_seed_gives_one_trace():
    first_seeds = run_seeds("tests.sim.cluster", "--seeds", "2")
    last_alone = run_seeds("tests.sim.cluster", "--seeds", "1", "--first", "2")

    assert first_seeds.returncode == 0, first_seeds.stdout + first_seeds.stderr
    assert last_alone.stdout.splitlines()[0] == first_seeds.stdout.splitlines()[1]


@pytest.mark.slow
def test_failure_names_its_rule_its_seed_and_its_last_steps():
    result = run_seeds("tests.sim.cluster.old_bugs", "optional-loop", "--fault", "fail loop")

    assert result.returncode == 1
    assert Rule.PROCESSES_STAY in result.stdout
    assert "whose last steps were:" in result.stdout
    assert "fail loop on" in result.stdout


@pytest.mark.slow
@pytest.mark.timeout(600)  # only some seeds let all clocks jump
@pytest.mark.parametrize(
    ("variant", "rule"),
    [
        ("expiry-by-date", Rule.PREVIEW_LASTS),
        ("expiry-by-name", Rule.SHARED_DATA_STAYS),
        ("expiry-of-shared-volume", Rule.SHARED_DATA_STAYS),
    ],
)
def test_broken_expiry_breaks_a_rule(variant, rule):
    result = run_seeds("tests.sim.cluster.old_bugs", variant, "--previews", "--seeds", "30")

    assert rule in result.stdout


@pytest.mark.slow
@pytest.mark.timeout(600)  # only some seeds meet the bug
@pytest.mark.parametrize(
    ("bug", "episode", "rule"),
    [
        ("run-before-retry", "--reports", Rule.RUNS_TAKE_TURNS),
        ("unchanged-outage", "--reports", Rule.SUCCESS_IS_TRUE),
        ("early-database-stop", "--forum", Rule.CLIENTS_LEAVE_FIRST),
        ("silent-lockout", "--forum", Rule.LOCKOUT_IS_NAMED),
        ("orphaned-backup", "--forum", Rule.BACKUP_ENDS_WITH_DEPLOY),
        ("postdated-backup", "--data", Rule.LAST_BACKUP),
        ("ignored-failure", "--canary", Rule.FAILED_CANARY_ENDS),
        ("kept-secret", "--duration=150", Rule.OWN_FILES_ONLY),
        ("leaked-memory", "--duration=0", Rule.FITTING_TASK_RUNS),
    ],
)
def test_old_bug_breaks_a_rule(bug, episode, rule):
    result = run_seeds("tests.sim.cluster.old_bugs", bug, episode, "--seeds", "30")

    assert rule in result.stdout


@pytest.mark.parametrize("name", OLD_BUGS)
def test_old_bug_can_still_be_put_back(name):
    bug = OLD_BUGS[name]

    assert (ROOT / bug.path).read_text().count(bug.fixed) == 1
