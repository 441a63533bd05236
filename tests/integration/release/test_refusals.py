"""`make release` refuses bad input before it builds, and a failure leaves dist/ as it was."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from skep.process.version import installed_version
from tests.support.release import clone_checkout, commit_all, make_keys, run_release

VERSION = installed_version()
DATED = f"## [{VERSION}] - 2030-01-01\n\n- A change.\n"
UNRELEASED = "## Unreleased\n\n- A later change.\n\n"


@pytest.fixture
def clone(tmp_path):
    clone = clone_checkout(tmp_path / "clone")
    (clone / "dist/dists").mkdir(parents=True)
    (clone / "dist/dists/earlier").touch()
    return clone


def refuse(clone, *flags, **variables):
    """Run a release that must fail and change nothing, and return its message."""
    before = sorted(clone.glob("dist/**/*"))

    result = run_release(clone, *flags, **variables)

    assert (result.returncode != 0, sorted(clone.glob("dist/**/*"))) == (True, before)
    assert "Traceback" not in result.stderr
    return result.stderr


@pytest.mark.parametrize("name", ["README.md", "skep/stray.py"])
def test_changed_or_untracked_file_is_refused(clone, name):
    (clone / name).write_text("changed")

    message = refuse(clone)

    assert "commit or remove these changes first" in message
    assert name in message


def test_missing_or_invalid_settings_are_named(clone, tmp_path):
    for address in ("", "example.com", "https://user:password@example.com"):
        message = refuse(clone, SKEP_RELEASE_ADDRESS=address)
        assert ("set SKEP_RELEASE_ADDRESS" in message, "password" in message) == (True, False)
    assert "make_keys.sh" in refuse(clone, SKEP_RELEASE_KEYS="")
    assert "checksums.key is missing" in refuse(clone, SKEP_RELEASE_KEYS=str(tmp_path))
    assert "invalid choice" in refuse(clone, "--systems", "debian11")


@pytest.mark.parametrize("name", ["checksums.key", "apt.key"])
def test_empty_key_is_refused(clone, tmp_path, name):
    keys = shutil.copytree(make_keys(), tmp_path / "keys")
    (keys / name).write_text("\n")  # what the workflow writes for a secret that is not set

    assert "must be private keys" in refuse(clone, SKEP_RELEASE_KEYS=str(keys))


def test_new_keys_never_replace_old_ones(clone, tmp_path):
    keys = shutil.copytree(make_keys(), tmp_path / "keys")

    result = subprocess.run([clone / "packaging/release/make_keys.sh", keys], check=False)

    assert result.returncode == 1
    assert (keys / "apt.key").read_text() == (make_keys() / "apt.key").read_text()


def test_tag_of_another_version_is_refused_in_a_workflows_shallow_clone(clone, tmp_path):
    subprocess.run(["git", "-C", clone, "update-ref", "refs/tags/v99.0.0", "HEAD"], check=True)
    flags = ["-q", "--depth=1", "--branch=v99.0.0"]
    subprocess.run(["git", "clone", *flags, f"file://{clone}", tmp_path / "job"], check=True)

    message = refuse(tmp_path / "job", SKEP_RELEASE_TAG="v99.0.0")

    assert f"the tag is v99.0.0, but the version in pyproject.toml needs v{VERSION}" in message


@pytest.mark.parametrize(
    ("changelog", "tag", "expected"),
    [
        (UNRELEASED, f"v{VERSION}", "must begin with"),
        (UNRELEASED + DATED, "", "raise the version"),
        ("## [0.0.1] - 2020-01-01\n\n- A change.\n", "", "must begin with"),
    ],
)
def test_changelog_of_another_version_is_refused(clone, changelog, tag, expected):
    (clone / "CHANGELOG.md").write_text(changelog)
    commit_all(clone)

    assert expected in refuse(clone, SKEP_RELEASE_TAG=tag)


def test_existing_release_is_not_replaced(clone):
    (clone / "dist" / VERSION).mkdir()

    assert "If it was published, raise the version" in refuse(clone)


@pytest.mark.release
@pytest.mark.timeout(600)
def test_failed_package_leaves_no_half_release(clone):
    (clone / "packaging/deb/build.sh").write_text("#!/bin/sh\necho no space left >&2\nexit 1\n")
    commit_all(clone)

    message = refuse(clone, "--no-site")

    assert "Building the wheels" in message
    assert message.endswith("no space left\n")
