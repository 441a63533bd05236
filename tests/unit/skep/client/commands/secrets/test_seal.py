"""The files that `skep secret seal` and `reseal` write, against a scripted daemon."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from skep.client.builds.source import read_source
from skep.client.compose.load import load_stack
from tests.unit.skep.client.commands.scripted_daemon import run_scripted

OLD, NEW = (f"skep-sealed:v1:0123456789ab:shop::{letter * 123}" for letter in "xy")
VERSION = (200, {"Version": "0.5.0"})
COMPOSE = "name: shop\nservices: {web: {image: web}}\nsecrets:\n  app: {sealed: app.sealed}\n"
SEALED = Path("app.sealed")


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(COMPOSE)
    Path("plain").write_text("hunter2\n")


def seal(variable, value=NEW):
    responses = [VERSION, (200, {"Values": {variable: value}})]
    assert run_scripted(responses, "secret", "seal", f"--variable={variable}", "app", "plain") == 0


def test_sealing_replaces_duplicates_and_keeps_comments_and_line_ends(capsys):
    SEALED.write_bytes(f"\ufeffA={OLD} # a\r\n# c\r\nC={OLD}\r\nA={OLD}z".encode())

    seal("A")
    seal("B")

    assert SEALED.read_bytes().decode() == (
        f"# skep-source: plain\r\n\r\nA={NEW} # a\r\nB={NEW}\r\n\r\n# c\r\nC={OLD}\r\n"
    )
    assert capsys.readouterr().out == ""


@pytest.mark.parametrize("environment", ["production", "staging"])
def test_sealed_sources_stay_out_of_the_builds_of_every_environment(environment):
    Path("compose.yaml").write_text(
        "name: shop\nservices: {web: {build: ., secrets: [app]}}\nsecrets: {app: {file: dev}}\n"
        "x-skep: {environments: {production: {stack: shop, overlay: live.yaml},\n"
        "  staging: {overlay: staging.yaml}}}"
    )
    Path("live.yaml").write_text("secrets: {app: {sealed: live/app.sealed}}")
    Path("staging.yaml").write_text("secrets: {app: {file: test}}")
    Path("Dockerfile").write_text("FROM busybox\nCOPY . .")
    sources = ["plain", "k\u00e9y 100%\n.env"]
    for name in (*sources, "test", "main.py"):
        Path(name).write_text("hunter2")
    for source in sources:
        responses = [VERSION, (200, {"Values": {"": NEW}})]
        assert run_scripted(responses, "secret", "seal", "--env=production", "app", source) == 0

    loaded = load_stack([], None, {}, cwd=Path.cwd(), environment_name=environment)

    [build] = loaded.builds.values()
    sent = {entry.Path.decode() for entry in read_source(build.definition).contexts[0].Entries}
    assert sent & {*sources, "main.py"} == {"main.py"}


def test_source_that_no_build_can_reach_is_not_named():
    responses = [VERSION, (200, {"Values": {"": NEW}})]

    assert run_scripted(responses, "secret", "seal", "app", "/proc/version") == 0
    assert SEALED.read_text() == f"{NEW}\n"


def test_git_merges_changes_of_neighbouring_variables():
    seal("A", OLD)
    seal("B", OLD)
    base = SEALED.read_text()
    for variable in "AB":
        seal(variable)
        SEALED.rename(variable)
        SEALED.write_text(base)

    subprocess.run(["git", "merge-file", "A", SEALED, "B"], check=True)

    assert Path("A").read_text() == base.replace(OLD, NEW)


@pytest.mark.parametrize(
    ("content", "words", "reason"),
    [
        (OLD, "--stack=blog app plain", "app.sealed:1: the line is for shop, not blog"),
        (OLD, "--dotenv app plain", "a single value"),
        (f"A={OLD}", "app plain", "the file has variables"),
        ("A=hunter2", "--dotenv app plain", "not sealed"),
        ("", "hunter2", "no such secret"),
        ("", "app hunter2", "cannot read FILE"),
        ("", "app /dev/null", "it is empty"),
        ("", "--dotenv app plain", "line 1: expected NAME=value"),
        ("", "--dotenv app wrapped", "a wrapped key"),
    ],
)
def test_mistake_changes_no_file_and_prints_no_value(content, words, reason, capsys):
    SEALED.write_text(content)
    Path("wrapped").write_text("KEY=first\nhunter2AndMoreBase64==\n")
    responses = [] if content or words == "hunter2" else [VERSION]

    assert run_scripted(responses, "secret", "seal", *words.split()) == 1

    errors = capsys.readouterr().err
    assert reason in errors
    assert ("hunter2" in errors, SEALED.read_text()) == (False, content)


def test_older_manager_gets_no_value(capsys):
    assert run_scripted([(200, {"Version": "0.4.0"})], "secret", "seal", "app", "plain") == 1
    assert "needs Skep 0.5.0" in capsys.readouterr().err


def test_pattern_needs_one_file_for_all_its_environments(capsys):
    declarations = "x-skep: {environments: {'pr-*': {ttl: 1d}}}\n"
    Path("compose.yaml").write_text(COMPOSE.replace("app.sealed", "$SKEP_ENV") + declarations)

    assert run_scripted([], "secret", "seal", "--env=pr-*", "app", "plain") == 1
    assert "differs among the stacks shop-pr-*" in capsys.readouterr().err


def test_resealing_changes_no_file_unless_all_open():
    Path("compose.yaml").write_text(COMPOSE + "  other: {sealed: other.sealed}\n")
    for path in (SEALED, Path("other.sealed")):
        path.write_text(OLD)
    responses = [VERSION, (200, {"Values": {"": NEW}}), (400, {"message": "it is retired"})]

    assert (run_scripted(responses, "secret", "reseal"), SEALED.read_text()) == (1, OLD)


def test_key_is_retired_only_after_a_confirmation(capsys):
    assert run_scripted([], "secret", "retire-key", "0123456789ab") == 1
    assert "git grep 0123456789ab" in capsys.readouterr().err
    assert run_scripted([(200, [])], "secret", "retire-key", "--yes", "0123456789ab") == 0
