"""The checks of a stack look at few other objects, however large the stack and the cluster are."""

from __future__ import annotations

import pytest

from manager.gateway.core import admission
from manager.services import references
from manager.state.queries.specs_in_use import specs_in_use
from skep.api.types.cluster_networks import PortConfig
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import Shop, service, stack

COUNT = 40


def test_host_names_and_ports_are_compared_with_few_other_services(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    compared = []

    def count(*arguments):
        compared.append(arguments)
        return specs_in_use(*arguments)

    monkeypatch.setattr(admission, "specs_in_use", count)
    monkeypatch.setattr(references, "specs_in_use", count)
    services = [
        service(
            f"s{n}",
            mode=replicas(0),
            labels={"skep.http.port": "80", "skep.http.host": f"s{n}.test"},
            port=PortConfig(TargetPort=80, PublishedPort=1000 + 100 * (n % COUNT)),
        )
        for n in range(COUNT + 1)
    ]

    (error,) = shop.plan(stack(*services)).Errors

    assert "1000" in error
    assert len(compared) == 1
