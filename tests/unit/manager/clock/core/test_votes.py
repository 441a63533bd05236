"""Which clock the leader believes."""

from math import inf

import pytest

from manager.clock.core.votes import judge_clocks

DAY = 86_400 * 10**9


@pytest.mark.parametrize(
    ("nodes", "step_after_s"),
    [([DAY], 10), ([DAY, 0], 10), ([0], 600), ([], 600), ([0, 0], inf), ([DAY, 0, 0, 0], inf)],
)
def test_only_a_majority_holds_off_a_step_for_good(nodes, step_after_s):
    assert judge_clocks(DAY, nodes, is_single_node=False).step_after_s == step_after_s


@pytest.mark.parametrize(
    ("nodes", "is_disputed"),
    [([DAY], False), ([DAY, -DAY], False), ([DAY, DAY, 0], False), ([DAY, DAY], True)],
)
def test_majority_can_dispute_the_time_but_not_move_it(nodes, is_disputed):
    verdict = judge_clocks(0, nodes, is_single_node=False)

    assert (verdict.is_disputed, verdict.step_after_s) == (is_disputed, inf)


@pytest.mark.parametrize(
    ("nodes", "confirm_after_s"), [([0, DAY], 0), ([], 30), ([DAY], 600), ([DAY, DAY], inf)]
)
def test_time_after_a_boot_waits_for_a_second_clock(nodes, confirm_after_s):
    assert judge_clocks(0, nodes, is_single_node=False).confirm_after_s == confirm_after_s
