"""The comparison of status classes, through the analyzer, on simulated traffic."""

from __future__ import annotations

import pytest

from skep.api.types.networking.gateway import StatusClass
from tests.unit.manager.rollouts.analysis.core.statuses import (
    CLIENT_ERROR,
    DENIED,
    GOOD,
    NOT_FOUND,
    OK,
    REDIRECT,
    Mix,
    Traffic,
)


@pytest.mark.parametrize(
    ("kind", "name"),
    [(NOT_FOUND, "404"), (DENIED, "401/403"), (REDIRECT, "3xx"), (CLIENT_ERROR, "other 4xx")],
)
@pytest.mark.parametrize("share", [20, 50])
def test_version_with_only_one_class_fails(kind: StatusClass, name: str, share: int) -> None:
    assert Traffic().run(5, share, {kind: 1}, GOOD) == (
        f"statuses: too many {name}: the new tasks answer {name} (100 %); the old tasks 2xx (100 %)"
    )


def test_version_that_rejects_every_login_fails() -> None:
    reason = Traffic().run(60, 25, {OK: 9, DENIED: 1}, {OK: 99.5, DENIED: 0.5}, rate=40)

    assert reason.startswith("statuses: too many 401/403: ")


@pytest.mark.parametrize("share", [5, 50, 95, 100])
def test_scanner_that_comes_and_goes_aborts_no_good_version(share: int) -> None:
    scanned: Mix = {OK: 1, NOT_FOUND: 30, DENIED: 3}
    for seed in range(20):
        traffic = Traffic(seed)

        traffic.run(3, 50, GOOD, GOOD)
        traffic.run(5, share, scanned, scanned, rate=100)

        assert traffic.run(2, share, GOOD, GOOD) == ""


def test_few_requests_prove_nothing() -> None:
    assert Traffic().run(4, 50, {NOT_FOUND: 1}, GOOD, rate=2) == ""


@pytest.mark.parametrize(("stable", "is_failing"), [(GOOD, True), ({NOT_FOUND: 1}, False)])
def test_switch_to_a_version_that_never_succeeds_fails_if_the_old_one_did(
    stable: Mix, is_failing: bool
) -> None:
    traffic = Traffic()
    traffic.run(3, 0, GOOD, stable)

    assert bool(traffic.run(5, 100, {NOT_FOUND: 1}, stable)) is is_failing


@pytest.mark.parametrize(
    "traffic", [Traffic(has_classes=False), Traffic(compare="errors,latency")], ids=["old", "off"]
)
def test_statuses_are_not_judged_without_classes_or_against_the_label(traffic: Traffic) -> None:
    assert traffic.run(5, 50, {NOT_FOUND: 1}, GOOD) == ""
    assert "statuses" not in [result.name for result in traffic.analyzer.results()]
