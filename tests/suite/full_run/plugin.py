"""Run the files of a suite that have no result on this tree, and record each as it ends."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.suite.full_run import suites
from tests.suite.full_run.record import NoRepository, Record, Result, identify_tree
from tests.suite.skips import find_refused_reason

_WHOLE_RUN = "(the run as a whole)"
_SAVE_INTERVAL_S = 10


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", choices=suites.SUITES, help="resume this suite, and record it")
    parser.addoption("--shard", default="1/1", metavar="N/COUNT", help="run a part of --suite")


def pytest_configure(config: pytest.Config) -> None:
    if not (suite := config.getoption("suite")):
        return
    if hasattr(config, "workerinput"):
        files = config.workerinput["open_files"]
    else:
        try:
            recorder = _Recorder(config, suite, _select_files(config, suite))
        except (ValueError, NoRepository) as error:
            raise pytest.UsageError(error) from error
        config.pluginmanager.register(recorder)
        files = recorder.open_files
    config.pluginmanager.register(_Selection(suite, {config.rootpath / file for file in files}))


def _select_files(config: pytest.Config, suite: str) -> list[str]:
    """Return the shard's files below the arguments. Errors: ValueError."""
    root, paths = config.rootpath, [Path(argument).resolve() for argument in config.args]
    filters = ("keyword", "markexpr", "deselect", "ignore", "ignore_glob", "lf", "main_tests")
    modes = ("stepwise", "collectonly", "setuponly", "setupplan")
    if any(config.getoption(x, None) for x in (*filters, *modes)) or not all(
        map(Path.exists, paths)
    ):
        raise ValueError("only whole files are recorded: name files or folders, or use `make test`")
    number, count = suites.parse_shard(config.getoption("shard"))
    shards = suites.split(suites.list_files(root, suite), suites.read_durations(root, suite), count)
    return [file for file in shards[number - 1] if any(map((root / file).is_relative_to, paths))]


class _Selection:
    """Collects only a suite's tests in the given files."""

    def __init__(self, suite: str, files: set[Path]) -> None:
        self._suite = suite
        self._files = files

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        return True if collection_path.is_file() and collection_path not in self._files else None

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        # pytest collects a file on the command line in any case.
        is_release = self._suite == suites.RELEASE
        items[:] = [x for x in items if x.path in self._files and _is_release(x) == is_release]


def _is_release(item: pytest.Item) -> bool:
    return bool(item.get_closest_marker("release")) and suites.has_release_mark(item.path)


class _Recorder:
    """A file fails with its first failure, and passes once all its tests have ended."""

    def __init__(self, config: pytest.Config, suite: str, files: list[str]) -> None:
        self._root = config.rootpath
        self._tree = identify_tree(self._root)
        self._record = Record(self._root, self._tree, suite)
        self._files = files
        self.open_files = sorted(set(files) - set(self._record.read()))
        self._tests_left: Counter[str] | None = None
        self._seconds: defaultdict[str, float] = defaultdict(float)
        self._cannot_pass: set[str] = set()
        self._unsaved: list[Result] = []
        self._next_save = 0.0
        self._has_tree_changed = False

    @pytest.hookimpl(optionalhook=True)
    def pytest_configure_node(self, node) -> None:
        node.workerinput["open_files"] = self.open_files

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: list[str]) -> None:
        self._expect(ids)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._expect(item.nodeid for item in session.items)

    def _expect(self, test_ids: Iterable[str]) -> None:
        if self._tests_left is None:  # each worker reports the same tests
            self._tests_left = Counter(map(_get_file, test_ids))

    def pytest_collectreport(self, report: pytest.CollectReport | pytest.TestReport) -> None:
        file = _get_file(report.nodeid)
        if report.failed:
            self._cannot_pass.add(file)
            self._unsaved.append(Result(file, failure=f"{report.nodeid}\n{report.longreprtext}"))
            self._save()
        elif find_refused_reason(report):  # the machine lacks something, so the file stays open
            self._cannot_pass.add(file)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.pytest_collectreport(report)
        file = _get_file(report.nodeid)
        self._seconds[file] += report.duration
        if report.when == "teardown":
            self._tests_left[file] -= 1
            if not self._tests_left[file] and file not in self._cannot_pass:
                self._unsaved.append(Result(file, self._seconds[file]))
        if self._unsaved and time.monotonic() > self._next_save:
            self._save()

    def _save(self) -> None:
        """Store the results, unless somebody has edited the files that they are about."""
        self._has_tree_changed |= identify_tree(self._root) != self._tree
        if not self._has_tree_changed:
            self._record.add(self._unsaved)
        self._unsaved.clear()
        self._next_save = time.monotonic() + _SAVE_INTERVAL_S

    @pytest.hookimpl(trylast=True)  # after the checks that can fail the whole run
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        codes = pytest.ExitCode
        if session.exitstatus in (codes.OK, codes.NO_TESTS_COLLECTED):
            # The remaining files have no test of this suite.
            self._unsaved += (Result(x) for x in self.open_files if x not in self._seconds)
            self._unsaved = [x for x in self._unsaved if x.file not in self._cannot_pass]
        elif session.exitstatus == codes.TESTS_FAILED and not self._cannot_pass:
            self._unsaved.append(Result(_WHOLE_RUN, failure="it has left files behind, or broke"))
        self._save()
        if session.exitstatus in (codes.OK, codes.NO_TESTS_COLLECTED):
            has_passed = self._files and not self._list_problems()
            session.exitstatus = codes.OK if has_passed else codes.TESTS_FAILED

    def _list_problems(self) -> list[str]:
        if self._has_tree_changed:
            return ["The files have changed during the run, so its later results are not recorded."]
        results = self._record.read()
        problems = [f"Failed on this tree: {x.file}" for x in results.values() if x.failure]
        if missing := len(set(self._files) - set(results)):
            problems.append(
                f"{missing} files have no result yet: the same command goes on with them."
            )
        return problems

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        earlier = len(self._files) - len(self.open_files)
        terminalreporter.section(
            f"{len(self._files)} files, of which {earlier} had a result before"
        )
        for line in self._list_problems():
            terminalreporter.write_line(line, red=True)


def _get_file(test_id: str) -> str:
    return test_id.partition("::")[0]
