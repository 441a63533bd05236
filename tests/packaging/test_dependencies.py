"""The version ranges in pyproject.toml must be accurate: `pipx install` reads nothing else."""

from __future__ import annotations

import re
import tomllib
from importlib.metadata import packages_distributions, version
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from skep.process.version import installed_version
from tests.support.source_packages import find_source_files

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
PACKAGES = PROJECT["tool"]["mypy"]["packages"]
_SIGSTORE_EXTRA = PROJECT["project"]["optional-dependencies"]["sigstore"]
REQUIREMENTS = list(map(Requirement, PROJECT["project"]["dependencies"] + _SIGSTORE_EXTRA))
_IMPORT = re.compile(r"^ *(?:from (\w+)[\w.]* import |import (\w+)[\w.]*(?: as \w+)?$)", re.M)


@pytest.mark.parametrize("requirement", REQUIREMENTS, ids=lambda requirement: requirement.name)
def test_suite_runs_on_the_lowest_version(requirement: Requirement) -> None:
    bounds = {bound.operator: bound.version for bound in requirement.specifier}

    assert bounds[">="] == version(requirement.name)


def test_every_imported_library_is_declared() -> None:
    declared = {canonicalize_name(requirement.name) for requirement in REQUIREMENTS}
    providers = packages_distributions()
    imported = {
        "".join(names)
        for file in find_source_files("*.py")
        for names in _IMPORT.findall(file.read_text())
    } - {*PACKAGES}

    undeclared = [
        name
        for name in imported & providers.keys()
        if declared.isdisjoint(map(canonicalize_name, providers[name]))
    ]

    assert undeclared == []


def test_code_has_the_version_of_the_package() -> None:
    assert installed_version() == PROJECT["project"]["version"]
