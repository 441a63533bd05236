"""Which manager a node asks next."""

from __future__ import annotations

from agent.core.peers import WeightedPeers

TWO = WeightedPeers().with_managers([("a", "10.0.0.1:1"), ("b", "10.0.0.2:1")])


def test_nobody_is_chosen_of_nobody() -> None:
    assert WeightedPeers().choose(0.5) is None


def test_one_that_failed_is_chosen_seldom_and_one_that_answered_often() -> None:
    peers = TWO.observe("10.0.0.1:1", succeeded=False).observe("10.0.0.2:1", succeeded=True)

    chosen = [peers.choose(each / 100) for each in range(100)]

    assert chosen.count("10.0.0.2:1") > 80
    assert "10.0.0.1:1" in chosen, "it may be back, so it is tried now and then"


def test_those_that_were_tried_are_left_out_while_others_are_there() -> None:
    assert {"10.0.0.2:1"} == {TWO.choose(each / 10, ["10.0.0.1:1"]) for each in range(10)}
    assert TWO.choose(0.1, ["10.0.0.1:1", "10.0.0.2:1"]) is not None


def test_news_keep_standings_and_silence_is_no_news() -> None:
    """A node that forgot all managers could never find back."""
    peers = TWO.observe("10.0.0.1:1", succeeded=True)

    assert peers == peers.with_managers([])
    assert (
        peers.entries[0] in peers.with_managers([("a", "10.0.0.1:1"), ("c", "10.0.0.3:1")]).entries
    )
