"""`make test-all` can be resumed and split, and `make test-status` adds its parts up."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.suite.full_run import suites
from tests.suite.full_run.record import FOLDER, Record, Result

ROOT = Path(__file__).parents[2]
_PLUGINS = ("xdist", "tests.suite.skips", "tests.suite.leftovers", "tests.suite.full_run.plugin")
_PRELUDE = """
import os, pathlib, pytest
def log(name):
    with open("build/log", "a") as file:
        print(name, file=file)
def is_broken():
    return os.path.exists("build/broken")
"""


class Project:
    """A repository with a few test files. Files in build/ steer them without changing the tree."""

    def __init__(self, root: Path, **sources: str) -> None:
        self.root = root
        (root / "tests").mkdir(parents=True)
        (root / "build").mkdir()
        (root / ".gitignore").write_text("build/\n__pycache__/\n.pytest_cache/\n")
        (root / "pytest.ini").write_text("[pytest]\nmarkers = release\n")
        (root / suites.DURATIONS).write_text("# heading\n")
        for name, source in sources.items():
            (root / f"tests/test_{name}.py").write_text(_PRELUDE + source)
        self._run("git", "init", "-q")
        self.commit()

    def commit(self) -> None:
        self._run("git", "add", "--all")
        self._run("git", "-c", "user.name=t", "-c", "user.email=t@localhost", "commit", "-qm.")

    def test(self, *flags: str, suite: str = "all") -> subprocess.CompletedProcess[str]:
        (self.root / "build/log").write_text("")
        plugins = (f"-p{name}" for name in _PLUGINS)
        checks = ("--strict-skips", "--check-leftovers=build", "--basetemp=build/temporary")
        return self._run(
            sys.executable, "-m", "pytest", *plugins, *checks, f"--suite={suite}", *flags
        )

    def ask(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self._run(sys.executable, "-m", "tests.suite.full_run", *arguments)

    @property
    def ran(self) -> list[str]:
        return sorted((self.root / "build/log").read_text().split())

    def _run(self, *command: str) -> subprocess.CompletedProcess[str]:
        variables = {"PYTHONPATH": str(ROOT), "PYTHONSAFEPATH": "1"}
        variables |= {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "GIT_CONFIG_GLOBAL": os.devnull}
        return subprocess.run(
            command, cwd=self.root, env=os.environ | variables,
            capture_output=True, text=True, check=command[0] == "git",
        )  # fmt: skip


def passing(name: str) -> str:
    return f"def test(): log('{name}')\n"


def test_interrupted_run_goes_on_with_the_whole_file_that_it_had_begun(tmp_path: Path) -> None:
    second = "def test_1(): log('b1')\ndef test_2():\n if is_broken(): raise KeyboardInterrupt\n"
    project = Project(tmp_path, a=passing("a"), b=second, c=passing("c"))
    (tmp_path / "build/broken").touch()
    assert project.test().returncode == pytest.ExitCode.INTERRUPTED
    assert "not finished. 1 of 3 files" in project.ask("status").stdout
    (tmp_path / "build/broken").unlink()

    assert (project.test().returncode, project.ran) == (0, ["b1", "c"])
    assert (project.test().returncode, project.ran) == (0, [])
    assert project.ask("status").returncode == 0


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("source", "workers"),
    [
        ("def test(): assert not is_broken(), 'the cause'", 0),
        ("def test(): assert not is_broken(), 'the cause'", 2),
        ("assert not is_broken()\ndef test(): pass", 0),
        ("assert not is_broken()\ndef test(): pass", 2),
        ("def test(): is_broken() and os._exit(1)", 2),
        ("def test(request): request.addfinalizer(lambda: 1 / (not is_broken()))", 0),
        ("def test(): is_broken() and open('build/skep.sock', 'w').close()", 0),
    ],
)
def test_failure_stays_until_the_tree_changes(tmp_path: Path, source: str, workers: int) -> None:
    project = Project(tmp_path, a=passing("a"), b=source)
    (tmp_path / "build/broken").touch()
    assert project.test(f"-n{workers}").returncode != 0
    (tmp_path / "build/broken").unlink()

    repeat, status = project.test(), project.ask("status")

    assert (repeat.returncode, "Failed on this tree" in repeat.stdout) == (1, True)
    assert (status.returncode, "make test-all: failed" in status.stdout) == (1, True)
    assert ("the cause" in status.stdout) == ("the cause" in source)
    (tmp_path / "fix").touch()
    assert (project.test().returncode, project.ran) == (0, ["a"])


def test_failure_outweighs_the_pass_of_another_machine(tmp_path: Path) -> None:
    results = (Result("a"), Result("a", failure="x"), Result("a"))
    for result in results:
        Record(tmp_path, "tree", "all").add([result])

    assert Record(tmp_path, "tree", "all").read() == {"a": results[1]}


@pytest.mark.slow
def test_shards_of_two_machines_add_up(tmp_path: Path) -> None:
    sources = {name: passing(name) for name in "abc"}
    first, second = Project(tmp_path / "1", **sources), Project(tmp_path / "2", **sources)

    assert first.test("--shard=1/2", "-n2").returncode == 0
    assert second.test("--shard=2/2").returncode == 0

    assert sorted(first.ran + second.ran) == ["a", "b", "c"]
    assert first.ask("status").returncode == 1
    shutil.copytree(second.root / FOLDER, first.root / FOLDER, dirs_exist_ok=True)
    assert first.ask("status").returncode == 0


def test_shards_are_balanced_by_durations() -> None:
    seconds = {"a": 100, "b": 60, "c": 30, "d": 11}

    assert suites.split([*"abcde"], seconds, 2) == [["a", "e"], ["b", "c", "d"]]


@pytest.mark.slow
def test_results_of_uncommitted_files_count_once_they_are_committed(tmp_path: Path) -> None:
    project = Project(tmp_path, a=passing("a"))
    (tmp_path / "new").touch()
    assert project.test().returncode == 0
    assert project.ask("status").returncode == 1

    project.commit()

    assert project.ask("status").returncode == 0


@pytest.mark.slow
def test_edit_during_the_run_records_nothing(tmp_path: Path) -> None:
    project = Project(tmp_path, a="def test(): pathlib.Path('edit').touch()")

    result = project.test()

    assert (result.returncode, "changed during the run" in result.stdout) == (1, True)
    (tmp_path / "edit").unlink()
    assert "0 of 1 files" in project.ask("status").stdout


@pytest.mark.slow
def test_file_that_the_machine_could_not_run_stays_open(tmp_path: Path) -> None:
    project = Project(tmp_path, a="def test(): is_broken() and pytest.skip('needs a-program')")
    (tmp_path / "build/broken").touch()
    assert project.test().returncode == 1
    (tmp_path / "build/broken").unlink()

    assert (project.test().returncode, project.ask("status").returncode) == (0, 0)


@pytest.mark.slow
def test_each_test_belongs_to_one_suite(tmp_path: Path) -> None:
    marked = "@pytest.mark.release\ndef test_marked(): log('marked')\n"
    aliased = "from pytest import mark\n@mark.release\n" + passing("aliased")
    project = Project(tmp_path, a=passing("a") + marked, b=marked, c=aliased)

    assert (project.test().returncode, project.ran) == (0, ["a", "aliased"])
    assert (project.ask("status").returncode, project.ask("status", "--release").returncode) == (
        0,
        1,
    )
    assert (project.test(suite="release").returncode, project.ran) == (0, ["marked", "marked"])
    assert project.ask("status", "--release").returncode == 0


@pytest.mark.slow
def test_new_durations_keep_the_results(tmp_path: Path) -> None:
    project = Project(tmp_path, a=passing("a"), b=passing("b"))
    project.test()
    (tree,) = (tmp_path / FOLDER).iterdir()
    shutil.rmtree(tree)
    Record(tmp_path, tree.name, "all").add(
        [Result("tests/test_a.py", 7), Result("tests/test_b.py")]
    )

    project.ask("durations")

    assert suites.read_durations(tmp_path, "all") == {"tests/test_a.py": 7}
    assert project.ask("status").returncode == 0


@pytest.mark.slow_cases
@pytest.mark.parametrize("flag", ["-kx", "tests/test_a.py::test", "--shard=3/2", "--shard=half"])
def test_selection_that_cannot_be_recorded_is_refused(tmp_path: Path, flag: str) -> None:
    project = Project(tmp_path, a=passing("a"))

    assert (project.test(flag).returncode, project.ran) == (pytest.ExitCode.USAGE_ERROR, [])


def test_months_of_applications_are_a_suite_and_only_the_lightest_is_in_all() -> None:
    months = suites.list_files(ROOT, suites.APPS)

    assert len(months) == 10
    assert set(months) & set(suites.list_files(ROOT, suites.ALL)) == {
        "tests/apps/pocketbase/test_month.py"
    }
