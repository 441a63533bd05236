"""Commands select an environment's stack and context, and never another's."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from skep.client.command_line import CommandParser
from skep.client.command_table import ENTRIES, load_command
from skep.client.commands.project.environments import find_data_source, select_environment
from skep.client.commands.project.lookup import find_implied_project, suggest_daily_verbs
from skep.client.output.hints import format_command
from tests.unit.skep.client.commands.project.environments import (
    DECLARED,
    DEPLOY,
    PLAIN,
    resolve,
    write_context,
)


@pytest.fixture(autouse=True)
def _declared(folder):
    (folder / "compose.yaml").write_text(DECLARED)


def parse(command, line):
    entry = ENTRIES[command]
    return CommandParser(entry, load_command(entry)).parse_words(shlex.split(line))


def list_stacks(project):
    return project.skep("stack ls --format {{.Name}}").split()


def test_daily_verbs_act_on_the_selected_environment_only(project, monkeypatch):
    project.skep(f"{DEPLOY} --env production")
    project.skep(f"stack {DEPLOY} --environment staging")
    monkeypatch.setenv("IMAGE", "v2")
    monkeypatch.setenv("SKEP_ENV", "staging")

    paused = project.skep(f"{DEPLOY} --until-paused")
    assert resolve("web") == "service/shop-staging_web"
    assert resolve("--environment production web") == "service/shop_web"
    monkeypatch.setenv("SKEP_ENV", "production")
    project.skep(re.search("`skep (promote[^`]*)`", paused)[1])

    assert "v2" in project.skep("status --env staging")
    assert "v2" in project.skep("ps --stack shop-staging")
    assert "v2" not in project.skep("ps")
    project.skep("rollback --env staging")
    project.skep("stack rm", 2)
    assert "ingress" not in project.skep("stack rm --env staging")
    assert list_stacks(project) == ["shop"]


@pytest.mark.parametrize(
    ("line", "exit_code", "message"),
    [
        ("deploy", 1, "select one with --environment or SKEP_ENV: production, staging"),
        ("deploy --stack shop", 1, "select one"),
        ("stack deploy -c compose.yaml other", 1, "select one"),
        ("stack config", 1, "select one"),
        ("rollback", 1, "select one"),
        ("deploy --env Staging", 1, "declares no environment 'Staging'"),
        ("deploy --env pr-", 1, "declares no environment 'pr-'"),
        ("deploy --env 'pr-*'", 1, "is a pattern"),
        ("deploy --env ''", 2, "the name is empty"),
        ("deploy --env staging --env production", 2, "only one"),
        ("deploy --env staging --stack shop", 1, "is the stack shop-staging, not shop"),
        ("logs --env staging --stack shop", 1, "is the stack shop-staging, not shop"),
        ("stack rm --env staging shop", 1, "is the stack shop-staging, not shop"),
        ("deploy --env pr-1 --ttl 3", 2, "write 12h or 3d"),
        ("deploy --env staging --ttl 1h", 2, "staging is permanent"),
        ("exec --environment typo web sh", 1, "declares no environment"),
        ("exec --env staging web sh", 2, "--environment"),
        ("exec web sh", 1, "add --environment"),
        ("run web sh", 125, "add --environment"),
        ("ps --env staging", 1, "environment staging is not deployed"),
    ],
)
def test_unclear_selection_changes_nothing(project, line, exit_code, message):
    assert message in project.skep(line, exit_code)
    assert list_stacks(project) == []


def test_file_without_environments_is_not_deployed_as_one(project, monkeypatch):
    Path("compose.yaml").write_text(PLAIN)
    Path("staging").mkdir()

    assert "declares no environments" in project.skep("stack deploy --env staging", 1)
    assert "--ttl needs an environment" in project.skep("deploy --ttl 1d", 2)
    monkeypatch.setenv("SKEP_ENV", "staging")
    assert "SKEP_ENV is set" in project.skep("deploy", 1)
    assert list_stacks(project) == []
    assert "STAGE=staging" in project.skep("stack config")
    assert "ordinary variable" in project.skep(f"stack {DEPLOY}")


@pytest.mark.parametrize("verb", ["config", "plan", "deploy"])
def test_env_still_abbreviates_env_file_unless_environments_are_declared(verb):
    for name in ("a", "b", "c", "staging"):
        Path(name).touch()
    assert select_environment(parse(f"stack {verb}", "--env staging")).stack == "shop-staging"
    Path("compose.yaml").write_text(PLAIN)
    args = parse(f"stack {verb}", "--env a,staging --en b --env=c")

    assert (select_environment(args), args.env_file) == (None, ["a", "staging", "b", "c"])


def test_abbreviations_of_execs_env_still_set_variables():
    args = parse("exec", "--e A=1 --en=B=2 --env C=3 web tool --en")

    assert (args.env, args.command) == (["A=1", "B=2", "C=3"], ["tool", "--en"])


@pytest.mark.parametrize("name", ["pr-Fix/'$(é)`", "pr-\u200d" + "x" * 300], ids=["quotes", "long"])
def test_preview_of_any_branch_passes_no_gate_and_stays_a_preview(project, monkeypatch, name):
    Path("compose.yaml").write_text(DECLARED.replace("web", "w" * 40))
    flag = f"--env {shlex.quote(name)}"

    assert "a preview has one replica" in project.skep(f"{DEPLOY} {flag} --ttl 1d --all-notes")
    monkeypatch.setenv("IMAGE", "v2")
    assert "is deployed" in project.skep(f"{DEPLOY} {flag} --until-paused")
    assert len(project.skep(f"ps -q -f desired-state=running {flag}").split()) == 1


def test_second_environment_is_not_taken_for_a_renamed_project(project):
    database = "services:\n  db: {image: 'postgres:17', volumes: [data:/var/lib/postgresql/data]}"
    text = DECLARED.replace("services:", f"volumes: {{data: {{}}}}\n{database}")
    Path("compose.yaml").write_text(text)
    project.skep(f"{DEPLOY} --env production")

    assert "was renamed" not in project.skep("plan --resolve-image=never --env staging")
    Path("compose.yaml").write_text(text.replace("stack: shop", ""))
    assert "was renamed" in project.skep("plan --resolve-image=never --env production")


def test_branch_does_not_take_over_a_stack_that_only_has_its_name(project):
    Path("other.yaml").write_text(PLAIN)
    project.skep(f"stack {DEPLOY} -c other.yaml shop-pr-tools")

    for verb in (DEPLOY, "rollback", "stack rm"):
        assert "was not deployed as the environment" in project.skep(f"{verb} --env pr-tools", 1)


def test_declared_context_is_used_and_conflicts_are_refused(
    project, scripted_daemon, docker_config, monkeypatch, tmp_path
):
    plan, elsewhere = "plan --resolve-image=never --env remote", f"unix://{tmp_path}/other.sock"
    assert "which this machine lacks" in project.skep(plan, 1)
    project.skep(f"{plan} -H {scripted_daemon.url}")
    write_context(docker_config, "far", scripted_daemon.url)
    write_context(docker_config, "other", elsewhere)
    (docker_config / "config.json").write_text('{"currentContext": "other"}')
    project.skep(plan)

    monkeypatch.setenv("DOCKER_HOST", elsewhere)
    assert "but DOCKER_HOST selects" in project.skep(plan, 1)
    project.skep(f"{plan} --context far")
    monkeypatch.delenv("DOCKER_HOST")
    assert "leave out --context" in project.skep(f"-c other {plan}", 1)
    assert "leave out --host" in project.skep(f"{plan} -H {elsewhere}", 1)
    project.skep(f"{DEPLOY} --env remote")
    assert resolve("--environment remote web") == "service/shop-remote_web"


@pytest.mark.parametrize(
    ("flags", "hint", "expected"),
    [
        ("--env staging", "stack rollback shop-staging", "rollback --env staging"),
        ("--env staging", "stack deploy --prune", "deploy --env staging --prune"),
        ("--env staging -c compose.yaml", "plan", "plan -c compose.yaml --env staging"),
        ("--env 'pr-$(id)'", "stack config", "stack config --env 'pr-$(id)'"),
        ("--env remote", "stack history shop-remote", "--context far stack history shop-remote"),
        ("--env remote", "stack schema", "stack schema"),
    ],
)
def test_hints_reach_the_same_environment(
    docker_config, scripted_daemon, flags, hint, expected, monkeypatch
):
    write_context(docker_config, "far", scripted_daemon.url)
    monkeypatch.delenv("DOCKER_HOST")
    args = parse("deploy", flags)

    with suggest_daily_verbs(select_environment(args).stack, args=args):
        assert format_command(format_command(f"skep {hint}")) == f"skep {expected}"


@pytest.mark.parametrize(
    ("flag", "stack"),
    [
        ("", "shop-staging"),
        ("--data-from production", "shop"),
        ("--data-from blog", "blog"),
        ("--data-from=", ""),
    ],
)
def test_data_comes_from_an_environment_or_else_a_stack(flag, stack):
    assert find_data_source(parse("deploy", f"--env copy-1 {flag}")) == stack


def test_secrets_command_gets_the_selected_environment(project, monkeypatch):
    command = "[sh, -c, 'echo $$SKEP_ENV | tee seen']"
    Path("compose.yaml").write_text(f"{DECLARED}secrets: {{key: {{command: {command}}}}}")
    monkeypatch.setenv("SKEP_ENV", "staging")

    project.skep("plan --resolve-image=never --env production")

    assert Path("seen").read_text() == "production\n"


def test_shell_completes_environments(project):
    assert project.skep("__complete logs --env p") == "production\tshop\npr-\tshop-pr-*\n:6\n"


def test_released_verbs_ignore_the_variable_without_declarations(project, monkeypatch):
    Path("compose.yaml").write_text(PLAIN)
    project.skep(DEPLOY)
    lines = {"run shop_web": 125, "stack ps shop -q": 0}
    before = [project.skep(*line) for line in lines.items()]

    monkeypatch.setenv("SKEP_ENV", "mine")

    assert [project.skep(*line) for line in lines.items()] == before
    assert resolve("shop_web") == "shop_web"
    assert find_implied_project(parse("status", "")) is None


@pytest.mark.parametrize("verb", ["config", "plan --resolve-image=never", DEPLOY])
def test_released_abbreviation_supplies_the_variables(project, verb):
    Path("compose.yaml").write_text(PLAIN.replace(":-v1", ":?"))
    Path("values").write_text("IMAGE=v2")

    for flag in ("--e", "--en", "--env", "--env-"):
        project.skep(f"stack {verb} {flag} values shop")


def test_invalid_preview_stops_no_hotfix_or_rollback(project, monkeypatch):
    Path("compose.yaml").write_text(DECLARED.replace("pr-*:", "pr-*: {overlay: preview.yaml}"))
    project.skep(f"{DEPLOY} --env production")
    Path("preview.yaml").write_text("services: [")
    monkeypatch.setenv("IMAGE", "v2")

    project.skep(f"{DEPLOY} --env production --skip-canary")
    assert project.images == {"v2"}
    project.skep("rollback --env production")
    assert project.images == {"v1"}


def test_preview_is_removed_by_its_branch_even_with_an_invalid_overlay(project):
    Path("compose.yaml").write_text(DECLARED.replace("pr-*:", "pr-*: {overlay: p.yaml, ttl: 1d}"))
    Path("p.yaml").touch()
    project.skep(f"{DEPLOY} --env pr-Fix/A")
    Path("p.yaml").write_text("services: [")

    assert "Nothing found" in project.skep("stack rm --env pr-fix-a")
    assert "Removing preview shop-pr-fix-a-" in project.skep("stack rm -d --env pr-Fix/A")


def test_init_writes_only_into_the_environments_own_overlay(project):
    text = DECLARED.replace("    staging:", "    staging: {overlay: [own.yaml, both.yaml]}")
    text = text.replace("pr-*:", "pr-*: {overlay: both.yaml}")
    Path("compose.yaml").write_text(text.replace("    deploy:", "    ports: ['80']\n    deploy:"))
    Path("own.yaml").write_text("services: {}\n")
    Path("both.yaml").write_text("services: {}\n")
    init = "init --write --domain test.example.com"

    for name in ("pr-1", "remote"):
        assert "declare an `overlay`" in project.skep(f"{init} --env {name}", 2)
    project.skep(f"{init} --env staging")

    assert "test.example.com" in project.skep("stack config --env staging")
    assert [f.name for f in Path().iterdir() if "example.com" in f.read_text()] == ["own.yaml"]
