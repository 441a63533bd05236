"""The choice of a node's remedy. tests/integration/cluster/test_remedies.py follows each one."""

from __future__ import annotations

import re
from itertools import product

import pytest

from skep.api.remedies import MAX_REMEDY_LENGTH, NodeFacts, NodeFault, describe_remedy

LONGEST_NAME = "n" * 64
FLAGS = ("is_only_manager", "is_manager", "has_quorum", "has_homes")
CASES = [
    (fault, NodeFacts(ref=LONGEST_NAME, **dict(zip(FLAGS, values, strict=True))))
    for fault in NodeFault
    for values in product((False, True), repeat=len(FLAGS))
    if values[1] or not values[0]
]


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
