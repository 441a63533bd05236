"""Write a test as a scenario on a simulated cluster."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Collection

from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.oracle import DEFAULT_RULES, Oracle, Rule
from tests.sim.cluster.shop import Shop
from tests.sim.cluster.world import World


def simulated(managers: int = 3, workers: int = 0, spec: dict | None = None):
    """Run an async test in virtual time. Its first argument is a started `Cluster`."""

    def decorate(scenario):
        @functools.wraps(scenario)
        def test(**arguments) -> None:
            async def run(world: World) -> None:
                await scenario(await Cluster(world, managers, workers).start(spec), **arguments)

            World(seed=1).run(run)

        del test.__wrapped__  # or pytest would take it for an async test
        parameters = [*inspect.signature(scenario).parameters.values()]
        test.__signature__ = inspect.Signature(parameters[1:])
        return test

    return decorate


async def install_shop(
    cluster: Cluster, rules: Collection[Rule] = DEFAULT_RULES
) -> tuple[Shop, Oracle]:
    """Deploy the application under an oracle, and wait until it runs."""
    shop, oracle = Shop(cluster), Oracle(cluster, rules)
    await shop.install()
    await wait_converged(cluster, shop)
    return shop, oracle
