"""The selection of `make test-changed`."""

from __future__ import annotations

import subprocess

import pytest

from tests.suite.changed import list_changed_files, read_importers, select_tests

CLUSTER_TEST = "tests/integration/cluster/test_stack.py"
IMPORTERS = {
    "manager/stacks/plan.py": ["manager/services/update.py", "tests/api/harness.py"],
    "manager/services/update.py": ["manager/runs/start.py"],
    "tests/api/harness.py": ["tests/api/conftest.py"],
    "tests/api/test_stacks.py": [],
    "tests/integration/cluster/host.py": [CLUSTER_TEST],
    CLUSTER_TEST: [],
    "tests/packaging/test_scripts.py": [],
    "tests/unit/manager/test_stacks.py": [],
    "tests/unit/manager/runs/test_start.py": [],
    "tests/unit/manager/services/test_create.py": [],
    "tests/unit/manager/stacks/test_deploy.py": [],
}
MAIN_TESTS = {
    "stacks": ["integration/cluster/test_stack.py::test_deploy"],
    "development": ["manual/test_links.py"],
}


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (
            "manager/stacks/plan.py",
            {
                "tests/api/test_stacks.py",
                "tests/unit/manager/test_stacks.py",
                "tests/unit/manager/services/test_create.py",
                "tests/unit/manager/stacks/test_deploy.py",
            },
        ),
        ("manager/runs/deleted.py", {"tests/unit/manager/runs/test_start.py"}),
        (CLUSTER_TEST, {CLUSTER_TEST}),
        ("tests/integration/cluster/host.py", {f"{CLUSTER_TEST}::test_deploy"}),
        ("tests/unit/manager/test_deleted.py", set()),
        (
            "docs/reference/stacks.md",
            {"tests/manual/test_links.py", f"{CLUSTER_TEST}::test_deploy"},
        ),
        ("packaging/up.sh", {"tests/packaging/test_scripts.py"}),
    ],
)
def test_change_selects_the_tests_of_its_folder_and_its_importers(path, expected):
    assert select_tests(path, IMPORTERS, MAIN_TESTS) == expected


def test_import_graph_has_the_source_and_the_tests():
    importers = read_importers()

    assert "manager/__main__.py" in importers["manager/wiring.py"]
    assert "tests/packaging/test_changed.py" in importers["tests/suite/changed.py"]


def test_changed_files_include_edited_new_and_renamed_ones(tmp_path):
    def git(*arguments):
        identity = ("-c", "user.name=test", "-c", "user.email=test@example.com")
        subprocess.run(["git", *identity, *arguments], cwd=tmp_path, check=True)

    git("init", "-q")
    for name in ("edited", "old", "same"):
        (tmp_path / name).write_text(name)
    git("add", ".")
    git("commit", "-qm", "first")
    git("mv", "old", "renamed")
    (tmp_path / "edited").write_text("more")
    (tmp_path / "new file").touch()

    assert list_changed_files("HEAD", tmp_path) == ["edited", "new file", "old", "renamed"]
