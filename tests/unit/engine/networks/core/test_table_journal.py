"""The journal turns any history of scripts into one script for the present content."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.networks.core.firewall import tunnel_ports_script
from engine.networks.core.nft_batch import delete_table_script, replace_table_script
from engine.networks.core.table_journal import TableJournal, TableName
from engine.overlay.core.mesh import MeshTable

NAME = TableName("inet", "t")
DEFINITION = replace_table_script("t", "\nset tunnel_ports { type inet_service; }\n")

_targets = st.dictionaries(st.sampled_from(["10.0.0.1 . 80", "fd00::1 . 80"]), st.integers(1, 12))
_ports = st.sampled_from([("tcp", 80), ("udp", 53)])


def record(*scripts: str) -> TableJournal:
    """Return a journal with these scripts."""
    journal = TableJournal()
    for script in scripts:
        journal.record(script)
    return journal


def list_words(journal: TableJournal) -> list[str]:
    """Return the words of the restoring script, whose elements have no fixed order."""
    return sorted(journal.restore_script(NAME).replace(",", " ").split())


@given(st.lists(st.tuples(_ports, st.none() | _targets)))
def test_increments_add_up_to_the_whole_table(changes) -> None:
    mesh = MeshTable("t", is_host=True)
    journal = record(mesh.rebuild({}))

    for port, targets in changes:
        journal.record(mesh.update({}, [port]) if targets is None else mesh.update({port: targets}))

    assert list_words(journal) == list_words(record(mesh._replace_table()))


def test_flushed_set_keeps_only_later_elements() -> None:
    journal = record(DEFINITION, tunnel_ports_script("t", [1, 2]), tunnel_ports_script("t", [3]))

    assert journal.restore_script(NAME) == f"{DEFINITION}\nadd element inet t tunnel_ports {{ 3 }}"


def test_other_commands_are_repeated_in_order() -> None:
    commands = "add chain inet t c\nadd rule inet t c tcp dport { 1, 2 } drop"

    assert record(DEFINITION, commands).restore_script(NAME) == f"{DEFINITION}\n{commands}"


def test_deleted_table_stays_deleted() -> None:
    journal = record(DEFINITION, delete_table_script("t"))

    assert not journal.should_exist(NAME)
    assert journal.restore_script(NAME) == delete_table_script("t")


def test_change_of_an_unknown_table_does_not_claim_it() -> None:
    assert list(record(tunnel_ports_script("t", [1])).tables) == []


def test_element_deleted_from_an_adopted_table_stays_deleted() -> None:
    journal = TableJournal()
    journal.adopt(NAME, "table inet t { set s { type inet_service; elements = { 1 } } }")
    journal.record("delete element inet t s { 1 }")

    assert journal.restore_script(NAME).endswith("} }\ndelete element inet t s { 1 }")


def test_command_without_a_table_is_rejected() -> None:
    with pytest.raises(ValueError, match="names no family and table"):
        record("flush ruleset")
