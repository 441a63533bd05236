"""The destination of a node, and the ways of installation that the package can replace."""

import pytest

from skep.api.types.nodes import Node, NodeStatus
from skep.api.types.swarm import SwarmInfo
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.package import Build, Platform
from skep.client.machines.upgrade.core.order import Daemon
from skep.client.machines.upgrade.core.survey import (
    Survey,
    choose_destination,
    find_install_obstacle,
    merge_reports,
)
from tests.fakes.debian_package import DEBIAN_12

PACKAGED = "/usr/lib/skep/bin/python3 -I /usr/bin/skep daemon"
CLONE = "/root/skep/.venv/bin/python /root/skep/.venv/bin/skep daemon"
PIPX = "/root/.local/pipx/venvs/skep/bin/python /root/.local/bin/skep daemon"
DAEMON = Daemon(Build("0.3.0"), SwarmInfo())


def find_obstacle(command_line, **fields):
    fields = {"platform": DEBIAN_12, "daemon": DAEMON, **fields}
    return find_install_obstacle(Survey(command_line=command_line.split(), **fields))


@pytest.mark.parametrize(
    ("command_line", "fields"),
    [
        (PACKAGED, {}),
        (f"{PACKAGED} --debug", {}),
        (CLONE, {"has_package": False}),
        (f"{CLONE} --host unix:///run/skep.sock", {"has_package": False, "is_service": False}),
    ],
)
def test_package_replaces_its_service_and_a_plain_clone(command_line, fields):
    assert find_obstacle(command_line, **fields) is None


@pytest.mark.parametrize(
    ("command_line", "fields", "reason"),
    [
        (PIPX, {"has_package": False}, "neither by the package's service nor"),
        (PACKAGED, {"is_service": False}, "neither by the package's service nor"),
        (f"{CLONE} --data-root /x", {"has_package": False}, "flags `--data-root /x`"),
        (PACKAGED, {"is_held": True}, "apt-mark unhold"),
        (CLONE, {"platform": Platform("fedora42", "")}, "it has fedora42"),
        (PACKAGED, {"daemon": Daemon(Build(""), SwarmInfo(), stops_containers=True)}, "live-rest"),
    ],
)
def test_other_installations_get_a_reason(command_line, fields, reason):
    assert reason in find_obstacle(command_line, **fields)


@pytest.mark.parametrize(
    ("labelled", "user", "context", "expected"),
    [
        (Destination("a", "ann", 22), "", Destination("b"), "ann@a:22"),
        (Destination("a", "ann", 22), "bob", None, "bob@a:22"),
        (None, "", Destination("b", "ann"), "ann@b"),
        (None, "bob", None, "bob@10.0.0.1"),
        (None, "", None, "None"),
    ],
)
def test_destination_comes_from_label_context_or_address(labelled, user, context, expected):
    node = Node(Status=NodeStatus(Addr="10.0.0.1"))

    assert str(choose_destination(node, labelled, user, context)) == expected


def test_merged_reports_name_the_nodes_of_a_line_unless_all_have_it():
    reports = {"a": "Both.\nOne.\nRestart the daemon to run Skep 0.4.0.", "b": "Both."}

    assert list(merge_reports(reports)) == ["Both.", "One. [a]"]


def test_merged_reports_keep_only_the_changes_that_affect_a_service():
    report = "These wait:\n- one.\n- two. Affected: web.\nThese apply:\n- three."

    *lines, pointer = merge_reports({"a": report})

    assert lines == ["These wait:", "- two. Affected: web."]
    assert pointer.startswith("docs/reference/upgrade-notes.md lists all")
