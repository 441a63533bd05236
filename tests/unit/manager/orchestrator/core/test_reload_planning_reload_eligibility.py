"""The changes of a service that a reload can deliver."""

from __future__ import annotations

import pytest

from manager.orchestrator.core.reload_planning import is_reload
from skep.api.labels.table.secrets import CHANGE_SIGNAL
from skep.api.types.services import ServiceSpec
from tests.unit.manager.orchestrator.core.reloads import (
    KEY,
    LABELS,
    NEW_KEY,
    TOKEN,
    reference,
    service,
)


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        (service(NEW_KEY, TOKEN), True),
        (service(TOKEN, NEW_KEY), True),
        (service(TOKEN, KEY), True),
        (service(NEW_KEY, TOKEN, labels=LABELS | {"team": "shop"}), True),
        (service(KEY, TOKEN), False),
        (service(KEY, reference("t2", "token")), False),
        (service(reference("k2", "other"), TOKEN), False),
        (service(reference("k2", "key", UID="5"), TOKEN), False),
        (service(NEW_KEY, TOKEN, reference("c1", "certificate")), False),
        (service(NEW_KEY, TOKEN, Image="b"), False),
        (service(NEW_KEY, TOKEN, labels=LABELS | {CHANGE_SIGNAL.name: "USR1"}), False),
    ],
)
def test_only_other_files_at_the_same_targets_are_a_reload(
    new: ServiceSpec, expected: bool
) -> None:
    assert is_reload(service(KEY, TOKEN), new) is expected


def test_restart_is_the_default() -> None:
    assert not is_reload(service(KEY, labels={}), service(NEW_KEY, labels={}))
