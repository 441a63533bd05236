"""The workflows are valid, and they and the manual name this version and its libraries."""

from __future__ import annotations

import os
import re
import subprocess

import yaml

from skep.process.version import installed_version
from tests.manual.pages import PAGES, ROOT
from tests.support.programs import require_program
from tests.support.release import DOCUMENTED_ADDRESS

WORKFLOW = ROOT / ".github/workflows/release.yaml"
EXAMPLES = [ROOT / "examples/ci/github.yaml", ROOT / "examples/ci/gitlab.yaml"]


def test_actionlint_accepts_the_workflows() -> None:
    actionlint = require_program("actionlint")
    flags = ["-shellcheck", require_program("shellcheck", "actionlint")]

    result = subprocess.run(
        [actionlint, *flags, WORKFLOW, EXAMPLES[0]], capture_output=True, text=True, check=False
    )

    assert (result.returncode, result.stdout + result.stderr) == (0, "")


def test_workflow_gives_make_the_tag_and_the_keys_as_private_files(tmp_path) -> None:
    [step] = (
        s for s in yaml.safe_load(WORKFLOW.read_text())["jobs"]["release"]["steps"] if "env" in s
    )
    (tmp_path / "Makefile").write_text(
        "release:\n\t@cd $$SKEP_RELEASE_KEYS; stat -c '%n %a' *; cat *\n"
        "\t@echo $$SKEP_RELEASE_ADDRESS $$SKEP_RELEASE_TAG $$APT_KEY $$CHECKSUMS_KEY\n"
    )
    variables = {name: name.lower() for name in step["env"]}
    variables |= {"PATH": os.environ["PATH"], "RUNNER_TEMP": str(tmp_path), "GITHUB_REF_NAME": "v9"}

    output = subprocess.check_output(["bash", "-ec", step["run"]], cwd=tmp_path, env=variables)

    assert output.decode().splitlines() == [
        *("apt.key 600", "checksums.key 600", "apt_key", "checksums_key"),
        "skep_release_address v9",
    ]


def test_addresses_of_releases_name_this_version() -> None:
    text = "".join(path.read_text() for path in [*EXAMPLES, *PAGES.values()])
    paths = re.findall(rf"{re.escape(DOCUMENTED_ADDRESS)}/\d\S+", text)

    assert set(re.findall(r"\d+\.\d+\.\d+", " ".join(paths))) == {installed_version()}


def test_jobs_install_the_tested_libraries() -> None:
    text = "".join(path.read_text() for path in EXAMPLES)
    pins = set(re.findall(r"\w+==[\d.]+", text))

    assert len(pins) == 4
    assert pins <= set((ROOT / "constraints.txt").read_text().lower().split())
