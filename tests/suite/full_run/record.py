"""The results of test files, by the Git tree that they ran on.

Each run appends to a file of its own, so the records of several machines can be copied together.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import uuid
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path

from tests.suite.full_run.suites import DURATIONS

FOLDER = "build/test-record"


class NoRepository(Exception):
    """Git cannot name the tree."""


@dataclass(frozen=True)
class Result:
    """The result of a whole file. `failure` has the report of a test that failed."""

    file: str
    seconds: float = 0.0
    failure: str = ""


class Record:
    """The results of one suite on one tree."""

    def __init__(self, root: Path, tree: str, suite: str) -> None:
        self._folder = root / FOLDER / tree / suite
        self._own_file = self._folder / f"{uuid.uuid4()}.jsonl"

    def add(self, results: Iterable[Result]) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        with self._own_file.open("a") as file:
            file.writelines(f"{json.dumps(asdict(result))}\n" for result in results)

    def read(self) -> dict[str, Result]:
        """Return each file's result. A failure outweighs any pass, earlier or later."""
        # A killed run can leave a last line without its end.
        lines = (
            x for path in self._folder.glob("*.jsonl") for x in path.read_text().split("\n")[:-1]
        )
        results = sorted((Result(**json.loads(x)) for x in lines), key=lambda x: bool(x.failure))
        return {result.file: result for result in results}


def identify_tree(root: Path, commit: str = "") -> str:
    """Return the id of a commit's files, or of the checkout's, with its uncommitted and new files.

    The durations do not count, so that a run's result outlasts their commit. Errors: NoRepository.
    """
    with tempfile.TemporaryDirectory() as folder:
        index = Path(folder, "index")
        if commit:
            _git(root, "read-tree", commit, index=index)
        else:
            # With a copy of the real index, Git reads only the files that have changed.
            shutil.copy2(root / _git(root, "rev-parse", "--git-path", "index"), index)
            _git(root, "add", "--all", index=index)
        _git(root, "update-index", "--force-remove", DURATIONS, index=index)
        return _git(root, "write-tree", index=index)


def _git(root: Path, *arguments: str, index: Path | None = None) -> str:
    variables = os.environ | ({"GIT_INDEX_FILE": str(index)} if index else {})
    result = subprocess.run(
        ["git", *arguments], cwd=root, env=variables, capture_output=True, text=True, check=False
    )
    if result.returncode:
        raise NoRepository(f"results are recorded by Git's tree, but: {result.stderr.strip()}")
    return result.stdout.strip()
