"""A deploy stops for another project, a late job, and a copy that names no cleaning job."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.unit.skep.client.commands.project.environments import DEPLOY

WEB = "services: {web: {image: '${IMAGE:-v1}'}}"
FOREIGN = "another project has deployed it"
COPIED = """
name: shop
services:
  web: {image: v1, volumes: ["files:/data"]}
  clean: {image: v1, profiles: [tools], x-skep: {cleans-data: true}}
volumes: {files: }
x-skep:
  environments:
    production: {stack: shop}
    staging: {}
    public: {data-from: production, clean-with: none}
    demo: {data-from: staging, clean-with: none}
    pr-*: {data-from: production, clean-with: clean}
"""


def git(*arguments):
    identity = ("-c", "user.name=Test", "-c", "user.email=test@example.com")
    subprocess.run(["git", *identity, *arguments], check=True, capture_output=True)


def commit(name):
    git("commit", "--allow-empty", "-m", name)
    git("tag", name)


@pytest.fixture
def enter(folder, monkeypatch):
    """Return a function that enters a new folder `shop` with a file, whose image is its own."""

    def enter(parent, text=WEB, *, is_repository=False):
        (folder.parent / parent / "shop").mkdir(parents=True)
        monkeypatch.chdir(folder.parent / parent / "shop")
        monkeypatch.setenv("IMAGE", parent)
        Path("compose.yaml").write_text(text)
        if is_repository:
            git("init")
            commit(parent)

    return enter


def test_second_folder_of_one_name_stops_until_the_hazard_is_accepted(project, enter):
    enter("first")
    project.skep(DEPLOY)
    enter("second")

    output = project.skep(DEPLOY, 1)

    assert f"{FOREIGN}, from the folder" in output
    assert project.images == {"first"}
    project.skep(f"{DEPLOY} --accept {output.partition('--accept ')[2].split()[0]}")
    assert FOREIGN not in project.skep("plan --resolve-image=never --prune")


def test_named_stack_is_deployed_from_any_folder_that_has_one_of_its_services(project, enter):
    enter("first")
    project.skep(DEPLOY)

    enter("second", f"name: shop\n{WEB}")
    project.skep(DEPLOY)
    enter("third")
    project.skep(f"{DEPLOY} --stack shop")
    enter("fourth", f"name: shop\n{WEB.replace('web', 'blog')}")
    assert FOREIGN in project.skep(DEPLOY, 1)


def test_clone_deploys_the_stack_and_another_repository_does_not(project, enter):
    enter("first", is_repository=True)
    project.skep(DEPLOY)
    repository = Path(".git").resolve()

    enter("clone")
    shutil.copytree(repository, ".git")
    project.skep(DEPLOY)
    enter("other", f"name: shop\n{WEB}", is_repository=True)
    assert f"{FOREIGN}, from the repository" in project.skep(DEPLOY, 1)


def test_repository_without_a_commit_is_not_taken_for_a_clone(project, enter):
    enter("first", is_repository=True)
    project.skep(DEPLOY)

    enter("new")
    git("init")

    assert f"{FOREIGN}, from the folder" in project.skep(DEPLOY, 1)


def test_older_defaults_warn_of_another_project(project, enter):
    enter("first")
    project.skep(f"{DEPLOY} --defaults 0.5.0")
    enter("second")

    assert FOREIGN in project.skep(DEPLOY)


@pytest.mark.parametrize(("defaults", "exit_code"), [("0.5.0", 0), ("0.6.0", 1)])
def test_late_job_of_a_reverted_commit_is_recognized(project, monkeypatch, defaults, exit_code):
    Path("compose.yaml").write_text(WEB)
    git("init")
    for name in ("first", "docs", "bad", "revert"):
        commit(name)
    for name in ("first", "revert", "docs"):
        git("checkout", name)
        project.skep(f"{DEPLOY} --defaults {defaults}")
    git("checkout", "bad")
    monkeypatch.setenv("IMAGE", "bad")

    assert "is older than the deployed commit" in project.skep(DEPLOY, exit_code)


def test_copy_names_its_cleaning_job_which_needs_no_profile(project):
    Path("compose.yaml").write_text(COPIED)
    for name in ("production", "staging"):
        project.skep(f"{DEPLOY} --env {name}")

    def plan(flags, exit_code=0):
        return project.skep(f"plan --resolve-image=never --env {flags}", exit_code)

    assert "+ service shop-pr-1_clean" in plan("pr-1")
    assert "clean" not in plan("public")
    assert "does not name a cleaning job" in plan("demo --data-from production", 1)
    assert "does not name a cleaning job" in plan("demo --data-from production --defaults 0.5.0")
    assert "clean" not in plan("demo --data-from production --clean-with none")
    assert "did you mean clean?" in plan("pr-1 --clean-with claen", 1)
    assert "cleans-data: true" in plan("pr-1 --clean-with web", 1)
