"""Carry out a migration's plan. Nothing is deleted on the old side."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from agent.core.migration.inventory import Inventory, name_of, volumes_of
from agent.core.migration.plan import MigrationPlan
from agent.core.migration.requests import network_request
from agent.migration.env import MigrationEnv
from agent.migration.images import copy_images, families_of
from agent.migration.switch import settle, switch_over
from agent.migration.volumes import copy_volume
from api.errors import SkepError


def move(env: MigrationEnv, old: Inventory, plan: MigrationPlan) -> int:
    """Run all steps, also after one has failed; return the number of failures."""
    steps = list(_steps(env, old, plan))
    failures = 0
    for number, (what, step) in enumerate(steps, 1):
        env.progress.say(f"[{number}/{len(steps)}] {what}")
        try:
            step()
        except (SkepError, OSError) as error:
            failures += 1
            env.progress.say(f"failed: {what}: {error}")
        finally:
            settle(env)
    return failures


def _steps(
    env: MigrationEnv, old: Inventory, plan: MigrationPlan
) -> Iterator[tuple[str, Callable[[], object]]]:
    for family in families_of(env.old, plan.images):
        names = [name for image in family for name in image.names or [image.image_id[7:19]]]
        yield f"image {', '.join(names)}", partial(copy_images, env, family)
    for network in plan.networks:
        request = network_request(network)
        yield f"network {name_of(network)}", partial(env.new.post, "/networks/create", request)
    left = {name_of(each): each for each in plan.volumes}
    for group in plan.groups:
        volumes = [left.pop(name) for each in group for name in volumes_of(each) if name in left]
        names = [name_of(each) for each in group]
        yield f"container {', '.join(names)}", partial(switch_over, env, old, group, volumes)
    for name, volume in left.items():
        yield f"volume {name}", partial(copy_volume, env, old, volume)
