"""The cluster's invariants hold in any sequence of operations and faults."""

from __future__ import annotations

import logging
from collections.abc import Iterator

import pytest
import structlog
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

from tests.stateful.data.machine import DataMachine
from tests.stateful.machine import ClusterMachine
from tests.support.examples import scaled


@pytest.fixture(autouse=True)
def _log_only_errors() -> Iterator[None]:
    before = structlog.get_config()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    yield
    structlog.configure(**before)


@pytest.mark.hypothesis
@pytest.mark.timeout(scaled(600))
@pytest.mark.parametrize("count", [15, pytest.param(100, marks=pytest.mark.slow)])
def test_invariants_hold_in_random_sequences_of_operations_and_faults(count: int) -> None:
    limits = settings(
        max_examples=scaled(count), stateful_step_count=30, report_multiple_bugs=False
    )
    run_state_machine_as_test(ClusterMachine, settings=limits)


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.timeout(scaled(600))
def test_data_is_safe_in_random_sequences_of_moves_backups_restores_and_faults() -> None:
    limits = settings(max_examples=scaled(15), stateful_step_count=20, report_multiple_bugs=False)
    run_state_machine_as_test(DataMachine, settings=limits)
