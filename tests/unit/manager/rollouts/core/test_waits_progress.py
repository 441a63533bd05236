"""A rollout names the one thing that it waits for."""

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import TaskCounts, Verdict, advance
from manager.rollouts.core.waits import describe_progress
from manager.state.objects.rollout import Analysis, Rollout, RolloutState, Step
from skep.process.times import HOUR_NS, MINUTE_NS

HOLDING = Rollout(
    id="web",
    steps=[Step(25, MINUTE_NS), Step(100)],
    state=RolloutState.HOLDING,
    bake_ns=MINUTE_NS,
    deadline_ns=HOUR_NS,
    analysis=Analysis(webhook="http://127.0.0.1/check"),
)
BAKING = replace(HOLDING, state=RolloutState.BAKING, step=1)
READY = TaskCounts(replicas=1, ready=1)
QUIET = replace(READY, requests=Verdict(inconclusive="20 requests"))


@pytest.mark.parametrize(
    ("rollout", "counts", "now_ns", "expected"),
    [
        (HOLDING, QUIET, 0, ("time", "lasts 1 min")),
        (HOLDING, QUIET, MINUTE_NS, ("requests", "waits until this step has had 20 requests")),
        (HOLDING, READY, MINUTE_NS, ("checks", "waits for the result of its checks")),
        (HOLDING, replace(READY, blocker="db"), MINUTE_NS, ("release", "is held back by db")),
        (BAKING, QUIET, 0, ("bake", "keeps its old tasks for 1 min")),
        (BAKING, QUIET, MINUTE_NS, ("requests", "waits until this step has had 20 requests")),
    ],
)
def test_wait_is_the_condition_that_the_step_still_lacks(rollout, counts, now_ns, expected):
    progress = describe_progress(None, None, advance(rollout, counts, now_ns)[0], now_ns)

    assert (progress.WaitsFor, progress.Message) == expected
