"""Checks of the test suite itself: no test is left out unnoticed, and none measures time."""

from __future__ import annotations

import ast
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.manual.pages import GENERATED_PAGES
from tests.suite.namespaces import machine_network
from tests.suite.skips import is_allowed
from tests.suite.tiers import list_entries, read_main_tests
from tests.support.waiting import wait_until

ROOT = Path(__file__).parents[2]
FILES = sorted(ROOT.glob("tests/**/test_*.py"))
_ELAPSED = re.compile(r"(monotonic|perf_counter|process_time|loop\.time)(_ns)?\(\) - ")
_PAGES_WITHOUT_A_FEATURE = {
    "comparison.md",
    "glossary.md",
    "label-syntax.md",
    "limitations.md",
    *GENERATED_PAGES,
}
# The tutorial, a page for contributors, and guides.
_FEATURES_OUTSIDE_THE_REFERENCE = {
    "ci",
    "cluster-setup",
    "development",
    "disaster-recovery",
    "install",
    "teams",
    "tutorial",
}


@pytest.fixture(scope="module")
def test_ids() -> list[str]:
    listing = subprocess.run(
        [sys.executable, "-m", "pytest", "--collect-only", "-q"],
        cwd=ROOT, capture_output=True, text=True, check=True,
    )  # fmt: skip
    return [line for line in listing.stdout.splitlines() if "::" in line]


@pytest.mark.timeout(600)
def test_every_test_file_is_collected(test_ids: list[str]) -> None:
    collected = {ROOT / test_id.partition("::")[0] for test_id in test_ids}

    assert [file for file in FILES if file not in collected] == []


@pytest.mark.timeout(600)
def test_every_main_test_exists(test_ids: list[str]) -> None:
    existing = {entry for test_id in test_ids for entry in list_entries(test_id)}

    entries = [entry for entries in read_main_tests().values() for entry in entries]
    assert [entry for entry in entries if entry not in existing] == []


def test_every_feature_has_a_main_test() -> None:
    pages = {page.name for page in ROOT.glob("docs/reference/*.md")} - _PAGES_WITHOUT_A_FEATURE
    features = {page.removesuffix(".md") for page in pages} | _FEATURES_OUTSIDE_THE_REFERENCE

    assert {feature for feature, entries in read_main_tests().items() if entries} == features


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize(
    ("source", "status"),
    [
        ("def test(): pytest.skip('takes minutes: make test-soak')", 0),
        ("def test(): pytest.skip('needs a-program')", 1),
        ("pytest.importorskip('a_missing_library')", 1),
    ],
)
def test_skip_that_no_list_allows_fails_the_run(tmp_path: Path, source: str, status: int) -> None:
    (tmp_path / "test_skip.py").write_text(f"import pytest\n{source}\n")
    (tmp_path / "test_pass.py").write_text("def test(): pass\n")

    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "tests.suite.skips", "--strict-skips", tmp_path],
        cwd=ROOT, env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True, text=True, check=False,
    )  # fmt: skip

    assert (result.returncode, "does not allow" in result.stdout) == (status, bool(status))


@pytest.mark.parametrize(("name", "status"), [("skep.sock", 1), ("docker", 1), ("sshd", 0)])
def test_engines_new_file_fails_the_run(tmp_path: Path, name: str, status: int) -> None:
    (tmp_path / "docker.sock").touch()
    (tmp_path / "test_file.py").write_text(f"def test(): open('{tmp_path / name}', 'w').close()\n")
    plugin = ("-p", "tests.suite.leftovers", f"--check-leftovers={tmp_path}")

    result = subprocess.run(
        [sys.executable, "-m", "pytest", *plugin, tmp_path],
        cwd=ROOT, env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True, text=True, check=False,
    )  # fmt: skip

    assert (result.returncode, name in result.stdout) == (status, bool(status))


@pytest.mark.parametrize(("left_out", "expected"), [([], False), (["vault"], True)])
def test_missing_program_is_allowed_only_if_the_set_up_left_it_out(left_out, expected) -> None:
    assert is_allowed("vault is not installed; run packaging/…", left_out) == expected


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_tests_have_their_own_namespaces_and_no_way_out() -> None:
    def read_network() -> str:
        return subprocess.check_output(["readlink", "/proc/self/ns/net"], text=True)

    with machine_network():
        network_of_the_machine = read_network()

    assert read_network() != network_of_the_machine
    assert os.readlink("/proc/self/ns/mnt") != os.readlink(f"/proc/{os.getppid()}/ns/mnt")
    assert subprocess.check_output(["ip", "route", "show", "default"]) == b""


_INTERRUPTED_TEST = """
import os, pathlib, pytest, signal, subprocess

@pytest.fixture
def daemon():
    yield
    os.kill(os.getppid(), signal.SIGINT)  # `timeout` repeats the signal
    pathlib.Path("stopped").write_text(f"own session: {os.getsid(0) == os.getpid()}")

def test(daemon):
    subprocess.run("touch started; exec sleep 100", shell=True)
"""


def test_worker_has_its_own_session_and_cleans_up_after_ctrl_c(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(_INTERRUPTED_TEST)
    command = ["env", "--default-signal", f"PYTHONPATH={ROOT}", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1"]
    command += [sys.executable, "-m", "pytest", "-pxdist", "-ptests.suite.workers", "-n1"]
    command += ["--basetemp=temporary"]  # or it would delete the large folders of earlier runs
    with subprocess.Popen(command, cwd=tmp_path) as run:
        try:
            wait_until((tmp_path / "started").exists, "the test to start", 100)
        finally:
            run.send_signal(signal.SIGINT)

    assert run.returncode == pytest.ExitCode.INTERRUPTED
    assert (tmp_path / "stopped").read_text() == "own session: True"


def test_no_test_measures_elapsed_time() -> None:
    """A busy machine fails such a test; bench/ measures time."""
    measuring = [
        f"{file.relative_to(ROOT)}:{node.lineno}"
        for file in FILES
        if _ELAPSED.search(source := file.read_text())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.BinOp) and _ELAPSED.match(ast.unparse(node).removeprefix("time."))
    ]

    assert measuring == []
