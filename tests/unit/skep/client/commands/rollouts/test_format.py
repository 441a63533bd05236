"""The text of a rollout's numbers."""

from __future__ import annotations

from skep.api.types.deploys.rollouts import RolloutCheck, RolloutResult, RolloutSide
from skep.client.commands.rollouts.format import format_metrics, format_result


def test_a_past_rollout_shows_its_outcome_sides_and_checks() -> None:
    result = RolloutResult(
        Strategy="canary", State="aborted", Reason="by hand", Step=1, StepCount=3,
        StableRevision=1, NewRevision=2, StableImage="web:1@sha256:ab", NewImage="web:2",
        StartedAt="2026-01-02T03:04:05.123456789Z", EndedAt="2026-01-02T03:05:06.1Z",
        Sides=[
            RolloutSide(
                Side="stable", WantedShare=95, MeasuredShare=100, Requests=19, P50Ms=4, P99Ms=28.5
            ),
            RolloutSide(Side="canary", WantedShare=5, Requests=2, ChosenRequests=2, Errors=2),
        ],
        Checks=[RolloutCheck(Name="webhook", State="passing", Message="approved")],
    )  # fmt: skip

    assert [*format_result(result)] == [
        "canary from revision 1 (web:1) to 2 (web:2), started 2026-01-02 03:04:05 UTC",
        "    aborted after 0:01:01 at step 1/3: by hand",
        "",
        "    SIDE     WANTED   MEASURED   REQUESTS       ERRORS   P50    P99",
        "    stable   95 %     100 %      19             0        4 ms   28.5 ms",
        "    canary   5 %      -          2 (2 chosen)   2        -      -",
        "",
        "    CHECK     STATE     RESULT",
        "    webhook   passing   approved",
    ]


def test_a_service_without_an_http_port_shows_connections() -> None:
    side = RolloutSide(Side="canary", WantedShare=5, MeasuredShare=4.96, Connections=7, Errors=1)

    assert [*format_metrics([side], [])] == [
        "",
        "SIDE     WANTED   MEASURED   CONNECTIONS   FAILED",
        "canary   5 %      5 %        7             1",
    ]
