"""Configuration changes against etcd's confchange test data."""

from __future__ import annotations

from pathlib import Path

import pytest

from manager.raft.core import members
from manager.raft.core.errors import ChangeRefused
from manager.raft.core.members import Configuration
from manager.raft.core.tracker import ProgressTracker
from tests.sim.describe import describe_members, describe_progress, parse_changes
from tests.sim.traces import Command, read_commands

_SHARED = Path(__file__).parents[3] / "shared" / "raft-scenarios" / "confchange"


def _apply_command(before: Configuration, command: Command) -> Configuration:
    steps = parse_changes(command.input)
    match command.name:
        case "simple":
            return members.apply_simple_change(before, steps)
        case "enter-joint":
            return members.enter_joint(before, steps, auto_leave=command.is_set("autoleave"))
        case _:
            return members.leave_joint(before)


@pytest.mark.skipif(not _SHARED.is_dir(), reason="the public scenarios are not available")
@pytest.mark.parametrize("path", sorted(_SHARED.glob("*.txt")), ids=lambda path: path.stem)
def test_conf_change_matches_the_etcd_trace(path: Path) -> None:
    """The last index grows by one with each command, so `next` shows when a member was added."""
    tracker = ProgressTracker(max_inflight_messages=10, max_inflight_bytes=0)
    for last_index, command in enumerate(read_commands(path)):
        try:
            tracker.switch(_apply_command(tracker.config, command), last_index)
            peers = {id_: peer.status() for id_, peer in tracker.peers.items()}
            actual = f"{describe_members(tracker.config)}\n{describe_progress(peers)}"
        except ChangeRefused as error:
            actual = error.message

        assert command.expected.strip() == actual.strip(), f"{path.name}:{command.line}"
