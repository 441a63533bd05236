"""`skep help labels`, and the reference page."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from skep.api.labels.registry import LABELS
from skep.client.exit_codes import ExitCode
from skep.client.main import main
from tests.manual.pages import example


@pytest.fixture(autouse=True)
def _no_daemon(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.setenv("COLUMNS", "100")


def show(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    assert main(["help", "labels", *words]) == ExitCode.OK
    return capsys.readouterr().out


def list_names(output: str) -> list[str]:
    return re.findall(r"^  (skep\.\S+)", output, re.MULTILINE)


def test_help_lists_every_label_once(capsys: pytest.CaptureFixture[str]) -> None:
    assert sorted(list_names(show(capsys))) == sorted(LABELS)


@pytest.mark.parametrize("word", ["acme", "skep.acme", "skep.acme.", "acme.*"])
def test_help_lists_the_labels_with_a_prefix(word: str, capsys: pytest.CaptureFixture[str]) -> None:
    names = list_names(show(capsys, word))

    assert names == ["skep.acme.directory", "skep.acme.email", "skep.acme.ca", "skep.acme.dns"]


def test_help_shows_one_label_in_full(capsys: pytest.CaptureFixture[str]) -> None:
    output = show(capsys, "skep.identity.lifetime=5m")

    facts = dict(re.findall(r"^  (\S.*?)   +(.*)", output, re.MULTILINE))
    assert output.startswith("skep.identity.lifetime:\n")
    assert facts["Value"].startswith("a duration from 10s to 24h")
    assert (facts["Default"], facts["Since"]) == ("`1h`", "0.3.0")
    assert (facts["A change"], facts["Guide"]) == (
        "replaces the tasks",
        "docs/reference/identity.md",
    )


def test_label_that_is_also_a_prefix_is_shown_before_the_others(
    capsys: pytest.CaptureFixture[str],
) -> None:
    output = show(capsys, "rollout.webhook")

    assert output.startswith("skep.rollout.webhook:\n")
    assert list_names(output) == ["skep.rollout.webhook.secret"]


@pytest.mark.parametrize(
    ("word", "name"), [("canary", "skep.rollout.strategy"), ("Cron", "skep.schedule")]
)
def test_other_word_is_looked_up_in_values_and_help(
    word: str, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert list_names(show(capsys, word))[0] == name


@pytest.mark.parametrize(
    ("name", "need"),
    [
        ("stateful", "the mode replicated"),
        ("stateful", "a named, writable volume"),
        ("autoscale.requests", "skep.http.port"),
        ("generate.length", "--driver generate"),
        ("generate.timezone", "a cron expression in skep.generate.renew"),
        ("vault.field", "--driver vault"),
        ("vault.grace", "skep.vault.mode=leased"),
    ],
)
def test_help_names_what_a_label_needs(
    name: str, need: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert need in " ".join(show(capsys, name).partition("  Needs")[2].split())


def test_label_with_a_chosen_name_finds_its_row(capsys: pytest.CaptureFixture[str]) -> None:
    assert show(capsys, "secrets.env.DB_URL").startswith("skep.secrets.env.NAME:\n")


@pytest.mark.parametrize(
    ("word", "advice"),
    [
        ("skep.canary.steps", "Did you mean skep.rollout.steps?"),
        ("skep.strategy", "Did you mean skep.rollout.strategy?"),
        ("skep.rolout", "Did you mean skep.rollout?"),
        ("skep.depends-on", "Did you mean skep.depends_on?"),
        ("skep.zzz", "`skep help labels` lists them all."),
    ],
)
def test_unknown_label_gets_a_hint(
    word: str, advice: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["help", "labels", word]) == ExitCode.USAGE

    first_line = capsys.readouterr().err.partition("\n")[0]
    assert first_line == f"skep help: Skep has no label `{word}`. {advice}"


def test_manuals_commands_need_no_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=":")
    script = example("label-syntax.md", "help") + example("label-syntax.md", "schema")

    output = subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, text=True)

    assert "\nskep.rollout.steps:\n" in output
    assert "x-skep" in (tmp_path / "skep.schema.json").read_text()
