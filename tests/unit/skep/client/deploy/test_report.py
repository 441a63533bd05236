"""Which notes a plan prints, and how."""

import json
from pathlib import Path

import pytest

from skep.client.main import main
from tests.unit.skep.client.deploy.harness import PLAN, daemon

__all__ = ["daemon"]

COMMAND = ["stack", "plan", "--resolve-image=never", "shop"]
NOTES = [
    {"Kind": "home", "Object": f"service shop_{name}", "Message": "m", "Remedy": "r", "IsNew": new}
    for name, new in (("a", True), ("b", False), ("c", True))
]


@pytest.mark.parametrize(
    ("flags", "names"), [([], "a, c"), (["--all-notes"], "a, b, c"), (["-q"], "")]
)
def test_equal_notes_share_a_line(daemon, capsys, flags, names):
    daemon.responses["/stacks/shop/plan"] = PLAN | {"Notes": NOTES}

    assert main([*COMMAND, *flags]) == 0
    assert capsys.readouterr().err == (names and f"Note (home): {names}: m; r\n")


def test_unchanged_stack_under_an_older_leader_has_its_notes_only_in_json(daemon, capsys):
    daemon.responses["/stacks/shop/plan"] = PLAN

    assert main([*COMMAND, "--format=json"]) == 0

    output = capsys.readouterr()
    assert (json.loads(output.out)["Notes"][0]["Kind"], output.err) == ("files", "")


@pytest.mark.parametrize(("flags", "is_shown"), [([], False), (["--all-notes"], True)])
def test_guess_needs_all_notes(daemon, capsys, flags, is_shown):
    daemon.responses["/stacks/shop/plan"] = PLAN | {"Notes": [NOTES[0] | {"Kind": "job"}]}

    assert main([*COMMAND, *flags]) == 0
    assert ("Note (job)" in capsys.readouterr().err) == is_shown


@pytest.mark.parametrize(
    ("test", "is_shown"), [(["CMD", "true"], False), (["NONE"], True), (None, True)]
)
def test_health_check_of_the_image_refutes_the_note(daemon, capsys, test, is_shown):
    Path("compose.yaml").write_text("services: {a: {image: web}}")
    daemon.responses["/stacks/shop/plan"] = PLAN | {"Notes": [NOTES[0] | {"Kind": "health"}]}
    daemon.responses["/images/web%3Alatest/json"] = {
        "Config": {"Healthcheck": test and {"Test": test}}
    }

    assert main([*COMMAND, "--all-notes"]) == 0
    assert ("Note (health)" in capsys.readouterr().err) == is_shown


@pytest.mark.parametrize(("line", "is_shown"), [("HEALTHCHECK CMD true", False), ("", True)])
def test_health_check_of_the_dockerfile_refutes_the_note(daemon, capsys, line, is_shown):
    Path("compose.yaml").write_text("services: {a: {build: .}}")
    Path("Dockerfile").write_text(f"FROM busybox\n{line}")
    daemon.responses["/stacks/shop/builds/plan"] = [{"Source": "s", "Platforms": []}]
    daemon.responses["/stacks/shop/plan"] = PLAN | {"Notes": [NOTES[0] | {"Kind": "health"}]}

    assert main([*COMMAND, "--all-notes"]) == 0
    assert ("Note (health)" in capsys.readouterr().err) == is_shown
