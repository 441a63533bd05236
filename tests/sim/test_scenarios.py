"""Interaction traces: compare each command's output with the recorded one.

Source: the scenarios of etcd's raft if they are available, and this project's own scripts.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.sim.interpreter import Interpreter
from tests.sim.record import SCRIPTS
from tests.sim.traces import comparable, read_commands

_SHARED = Path(__file__).parents[3] / "shared" / "raft-scenarios" / "interaction"


def _play(path: Path) -> None:
    interpreter = Interpreter(lambda limit: limit - 1)
    for command in read_commands(path):
        actual = interpreter.play(command)

        assert comparable(command.expected) == comparable(actual), f"{path.name}:{command.line}"


@pytest.mark.skipif(not _SHARED.is_dir(), reason="the public scenarios are not available")
@pytest.mark.parametrize("path", sorted(_SHARED.glob("*.txt")), ids=lambda path: path.stem)
def test_core_matches_the_etcd_trace(path: Path) -> None:
    """Messages, hard state, entries and progress must match at every step."""
    _play(path)


@pytest.mark.parametrize("path", sorted(SCRIPTS.glob("*.txt")), ids=lambda path: path.stem)
def test_script_matches_its_recorded_output(path: Path) -> None:
    """A golden trace changes only with an intended change of behavior."""
    _play(path)
