"""List the tests of the changed folders and of their importers: `make test-changed`.

python -m tests.suite.changed [BASE]

BASE is a commit. The default is the upstream branch, or HEAD if there is none.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path, PurePosixPath

from tests.suite.tiers import is_in_slow_folder, read_main_tests

ROOT = Path(__file__).parents[2]
_PACKAGING_FILES = ("packaging/", "Makefile", "pyproject.toml", "constraints.txt")

Importers = Mapping[str, Collection[str]]
"""The files that import each Python file. All paths are relative to the repository."""


def select_tests(path: str, importers: Importers, main_tests: Mapping[str, list[str]]) -> set[str]:
    """Return the tests for a changed file, as FILE or FILE::TEST.

    A file with real processes runs whole only if it has changed itself; otherwise its main tests
    run.
    """
    test_files = [file for file in importers if _is_test_file(file)]
    files = _find_dependent_tests(path, importers, test_files)
    if path.startswith(_PACKAGING_FILES):
        files |= {file for file in test_files if file.startswith("tests/packaging/")}
    if not path.startswith("tests/"):
        for source in (path, *importers.get(path, ())):
            files |= _find_folder_tests(PurePosixPath(source).parent, test_files)

    entries = {f"tests/{entry}" for entries in main_tests.values() for entry in entries}
    tests = {file for file in files if file == path or not is_in_slow_folder(ROOT / file)}
    tests |= {entry for entry in entries if entry.partition("::")[0] in files - tests}
    if path.endswith(".md"):
        for feature in ("development", PurePosixPath(path).stem):
            tests |= {f"tests/{entry}" for entry in main_tests.get(feature, ())}
    return tests


def _find_dependent_tests(path: str, importers: Importers, test_files: Iterable[str]) -> set[str]:
    """Return the test files that use a file directly, through helpers, or through a conftest.py."""
    users = {path}
    pending = [path]
    while pending:
        new = {file for file in importers.get(pending.pop(), ()) if file.startswith("tests/")}
        pending += new - users
        users |= new
    folders = tuple(
        file.removesuffix("conftest.py") for file in users if file.endswith("/conftest.py")
    )
    return {file for file in test_files if file in users or file.startswith(folders)}


def _find_folder_tests(folder: PurePosixPath, test_files: Iterable[str]) -> set[str]:
    """Return the unit tests in a source folder's path, and those beside it that have its name."""
    unit_tests = "tests/unit" / folder
    prefix = f"{unit_tests.parent}/test_{folder.name}"
    return {
        file
        for file in test_files
        if file.rpartition("/")[0] == str(unit_tests)
        or file.startswith((f"{prefix}.", f"{prefix}_"))
    }


def _is_test_file(path: str) -> bool:
    return path.startswith("tests/") and PurePosixPath(path).match("test_*.py")


def list_changed_files(base: str, repository: Path = ROOT) -> list[str]:
    """Return the files that differ from `base`, with new and deleted ones."""
    changed = _run(repository, "git", "diff", "--name-only", "--no-renames", "-z", base, "--")
    new = _run(repository, "git", "ls-files", "--others", "--exclude-standard", "-z")
    return sorted(filter(None, (changed + new).split("\0")))


def read_importers() -> Importers:
    """Return the repository's import graph."""
    ruff = (sys.executable, "-m", "ruff")
    return json.loads(_run(ROOT, *ruff, "analyze", "graph", "--preview", "--direction=dependents"))


def _find_default_base() -> str:
    try:
        return _run(ROOT, "git", "merge-base", "HEAD", "@{upstream}").strip()
    except subprocess.CalledProcessError:
        return "HEAD"


def _run(directory: Path, *command: str) -> str:
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=True).stdout


def main() -> None:
    """Print one test on each line, and name the changed files that have no test."""
    try:
        changed = list_changed_files(sys.argv[1] if sys.argv[1:] else _find_default_base())
        importers = read_importers()
    except subprocess.CalledProcessError as error:
        sys.exit(error.stderr.strip())
    main_tests = read_main_tests()
    tests: set[str] = set()
    for path in changed:
        selected = select_tests(path, importers, main_tests)
        if not selected and (ROOT / path).exists():
            sys.stderr.write(f"No test is known for {path}.\n")
        tests |= selected
    sys.stdout.writelines(f"{test}\n" for test in sorted(tests))


if __name__ == "__main__":
    main()
