"""Which notes a plan prints, and how."""

import json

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
