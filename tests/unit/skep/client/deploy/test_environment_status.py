"""Listings, statuses and deploys show a stack's environment."""

import json
import re
import sys
from pathlib import Path

import pytest

from skep.client.main import main
from tests.unit.skep.client.deploy.harness import ENVIRONMENT, daemon

__all__ = ["daemon"]

LINES = "Environment: pr-12\nAddress: https://pr-12.test\nExpires: 2027-01-05 12:00:00 UTC\n"
BLOG = {"Name": "blog", "Revision": None, "Services": []}


def test_listing_has_the_environments_with_escaped_names(daemon, capsys):
    staging = {"Name": "a\x1bb", "Addresses": [*"wxyz"]}
    daemon.responses["/stacks"] = [
        BLOG,
        *(BLOG | {"Environment": e} for e in (ENVIRONMENT, staging)),
    ]

    assert main(["stack", "ls"]) == 0
    assert [re.split("   +", line)[7:] for line in capsys.readouterr().out.splitlines()] == [
        ["ENVIRONMENT", "EXPIRES", "ADDRESSES"],
        ["-", "-", "-"],
        ["pr-12", "2027-01-05 12:00:00 UTC", "https://pr-12.test"],
        [r"a\x1bb", "-", "w, x and 2 more"],
    ]


def test_listing_without_environments_keeps_its_columns_and_keys(daemon, capsys):
    daemon.responses["/stacks"] = [BLOG]

    assert (main(["stack", "ls"]), main(["stack", "ls", "--format=json"])) == (0, 0)

    headings, _, document = capsys.readouterr().out.splitlines()
    assert headings.split()[-1] == "BY"
    assert "Environment" not in json.loads(document)


def test_template_selects_the_stacks_with_an_environment(daemon, capsys):
    daemon.responses["/stacks"] = [BLOG, BLOG | {"Environment": ENVIRONMENT}]

    assert main(["stack", "ls", "--format={{with .Environment}}{{.Name}}{{end}}"]) == 0
    assert capsys.readouterr().out.split() == ["pr-12"]


@pytest.mark.parametrize("command", [["status"], ["deploy", "--resolve-image=never"]])
def test_environment_follows_the_result(daemon, capsys, command):
    daemon.responses["/stacks/shop"]["Environment"] = ENVIRONMENT

    assert main([*command, "--stack=shop"]) == 0
    assert f"is deployed.\n{LINES}" in capsys.readouterr().out


@pytest.mark.parametrize(("is_terminal", "names"), [(True, ["NAME", "shop-pr-12"]), (False, [])])
def test_status_on_a_terminal_lists_the_projects_environments(
    daemon, capsys, monkeypatch, is_terminal, names
):
    Path("compose.yaml").write_text("{name: shop, x-skep: {environments: {pr-*: {}}}}")
    daemon.responses["/stacks"] = [BLOG, BLOG | {"Name": "shop-pr-12", "Environment": ENVIRONMENT}]
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    monkeypatch.setenv("TERM", "xterm")

    main(["status"])

    assert re.findall(r"^\S+", capsys.readouterr().out, re.MULTILINE) == names
