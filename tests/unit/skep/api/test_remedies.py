"""The choice of a node's remedy. tests/integration/cluster/test_remedies.py follows each one."""

from __future__ import annotations

import ast
import re
from itertools import product

import pytest

from skep.api.remedies import MAX_REMEDY_LENGTH, NodeFacts, NodeFault, describe_remedy
from tests.manual.pages import ROOT

LONGEST_NAME = "n" * 64
FLAGS = ("is_only_manager", "is_manager", "has_quorum", "has_homes")
CASES = [
    (fault, NodeFacts(ref=LONGEST_NAME, **dict(zip(FLAGS, values, strict=True))))
    for fault in NodeFault
    for values in product((False, True), repeat=len(FLAGS))
    if values[1] or not values[0]
]

_DEMOTE, _REMOVE = "docker node demote N", "docker node rm --force N"
_RECOVER, _LEAVE = "skep node recover N", "docker swarm leave --force"
_TOKEN = "docker swarm join-token ROLE"
FOLLOWED = {
    (_DEMOTE, "docker node promote N"): "test_manager_with_a_damaged_log_keeps_its_node_and_tasks",
    ("docker swarm init --force-new-cluster",): "test_lost_majority_is_replaced_and",
    (_REMOVE,): "test_lost_node_is_removed_after_its_volumes_are_restored",
    (_RECOVER, _REMOVE): "test_lost_node_is_removed_after_its_volumes_are_restored",
    (_DEMOTE, _REMOVE): "test_lost_node_is_removed_after_its_volumes_are_restored",
    (_RECOVER, _DEMOTE, _REMOVE): "test_lost_node_is_removed_after_its_volumes_are_restored",
    (_LEAVE, _TOKEN): "test_removed_node_joins_again_with_its_volumes",
    (_REMOVE, _LEAVE, _TOKEN): "test_node_with_a_damaged_key_becomes_a_new_node",
    (_DEMOTE, _REMOVE, _LEAVE, _TOKEN): "test_node_with_a_damaged_key_becomes_a_new_node",
    ("skep cluster restore FILE --key-file KEY",): "test_only_manager_with_damaged_state",
    (_TOKEN,): "test_worker_with_a_replaced_key_returns_as_the_same_node_with_a_token",
    ("skep node add USER@HOST", _TOKEN): "test_clone_runs_nothing_and_joins_as_a_new_node",
}
"""The commands of each remedy, and the start of the name of the test that follows them."""

DRASTIC_ADVICE = re.compile(r"leave --force|leave the swarm|docker node rm|force-new-cluster`")
# Docker's own words for a refused leave, and the advice for a swarm of Docker.
MAY_ADVISE = {"skep/api/remedies.py", "skep/api/swarm_errors.py", "agent/migration/swarm.py"}


def list_commands(fault, facts):
    return re.findall(r"`([^`]+)`", describe_remedy(fault, facts))


def test_no_remedy_is_too_long_for_a_report():
    assert max(len(describe_remedy(*case)) for case in CASES) <= MAX_REMEDY_LENGTH


def test_only_manager_is_never_told_to_leave():
    commands = {c for case in CASES if case[1].is_only_manager for c in list_commands(*case)}

    assert [command for command in commands if "leave" in command] == []


@pytest.mark.parametrize("command", ["leave --force", "force-new-cluster", "restore ", "recover "])
def test_drastic_remedy_says_what_it_deletes(command):
    texts = [text for case in CASES if command in (text := describe_remedy(*case))]

    assert texts
    assert [text for text in texts if not re.search("deletes|loses|without the writes", text)] == []


def test_manager_with_unusable_state_keeps_its_node():
    facts = NodeFacts(ref="n2", is_only_manager=False)

    commands = list_commands(NodeFault.MANAGER_STATE, facts)

    assert commands == ["docker node demote n2", "docker node promote n2"]


@pytest.mark.parametrize("has_homes", [False, True])
def test_lost_node_is_recovered_before_its_removal_if_it_has_homes(has_homes):
    facts = NodeFacts(ref="n 2", is_only_manager=False, is_manager=False, has_homes=has_homes)

    commands = list_commands(NodeFault.DOWN, facts)

    assert commands == ["skep node recover 'n 2'"] * has_homes + ["docker node rm --force 'n 2'"]


def test_every_remedy_has_a_test_that_follows_it():
    def generalize(command):
        return re.sub("(worker|manager)$", "ROLE", command.replace(LONGEST_NAME, "N"))

    remedies = {
        tuple(generalize(command) for command in list_commands(*case) if command != "skep status")
        for case in CASES
    }
    tests = "".join(path.read_text() for path in ROOT.glob("tests/integration/cluster/test_*.py"))

    assert remedies == set(FOLLOWED)
    assert [name for name in FOLLOWED.values() if f"def {name}" not in tests] == []


def test_no_other_message_of_a_node_or_manager_gives_drastic_advice():
    def iter_texts(source):
        nodes = [*ast.walk(ast.parse(source))]
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        constants = (node for node in nodes if isinstance(node, ast.Constant))
        return (str(node.value) for node in constants if node not in docstrings)

    advisers = {
        str(path.relative_to(ROOT))
        for package in ("agent", "manager", "skep/api", "skep/pki")
        for path in (ROOT / package).rglob("*.py")
        if DRASTIC_ADVICE.search(source := path.read_text())
        and any(map(DRASTIC_ADVICE.search, iter_texts(source)))
    }

    assert advisers == MAY_ADVISE
