"""The order of the test files, their groups, and the tests that `make test` leaves out."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
SWARM_TEST = "def test(shared_swarm): pass\n"
FILES = {
    "a_plain": "def test(): pass\n",
    "b_patient": f"HEARTBEAT = '1m'\n{SWARM_TEST}",
    "c_managers": f"MANAGERS = 3\n{SWARM_TEST}",
    "d_new": f"NEEDS_NEW_SWARM = True\n{SWARM_TEST}",
    "e_default": SWARM_TEST,
    "f_slow": f"import pytest\n@pytest.mark.slow\n{SWARM_TEST}",
}


def test_main_tests_of_one_shape_form_a_group_with_rising_heartbeats(tmp_path, tmp_path_factory):
    (tmp_path / "conftest.py").write_text(
        "import pytest\n@pytest.fixture\ndef shared_swarm(): pass"
    )
    for name, source in FILES.items():
        (tmp_path / f"test_{name}.py").write_text(source)
    plugins = ("-pxdist.plugin", "-ptests.suite.tiers", "-ptests.suite.order")
    options = ("--main-tests", "-n2", "--dist=loadfile", "--no-loadscope-reorder", "-v")
    # With the default directory, this pytest would spend up to a minute deleting those of old runs.
    options += (f"--basetemp={tmp_path_factory.mktemp('inner')}",)

    output = subprocess.check_output(
        [sys.executable, "-m", "pytest", *plugins, *options, f"--rootdir={tmp_path}", tmp_path],
        cwd=ROOT, env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}, text=True,
    )  # fmt: skip

    results = re.findall(r"\[(gw\d)\].* PASSED \S*test_(\w+)\.py::", output)
    workers = {file: worker for worker, file in results}
    assert workers.keys() == FILES.keys() - {"f_slow"}
    first_files = [file for worker, file in results if worker == workers["e_default"]][:2]
    assert first_files == ["e_default", "b_patient"]
    assert workers["c_managers"] != workers["e_default"]


def test_main_tests_have_only_the_first_of_slow_cases(tmp_path):
    test = "@pytest.mark.parametrize('number', [1, 2])\ndef test_{}(number): pass\n"
    slow_test = f"@pytest.mark.slow_cases\n{test}"
    (tmp_path / "test_cases.py").write_text(
        "import pytest\n" + slow_test.format("a") + test.format("b") + slow_test.format("c")
    )
    options = ("-ptests.suite.tiers", "--main-tests", "--collect-only", "-q")

    output = subprocess.check_output(
        [sys.executable, "-m", "pytest", *options, f"--rootdir={tmp_path}", tmp_path],
        cwd=ROOT, env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}, text=True,
    )  # fmt: skip

    assert re.findall(r"::test_(.*)", output) == ["a[1]", "b[1]", "b[2]", "c[1]"]
