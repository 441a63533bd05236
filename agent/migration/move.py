"""Execute the plan of `skep migrate`. Nothing is deleted from Docker."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from agent.migration.core.inventory import Inventory, get_name, get_volume_names
from agent.migration.core.plan import MigrationPlan
from agent.migration.core.requests import build_network_request
from agent.migration.env import MigrationEnv
from agent.migration.switch import finish_switchover, switch_over
from agent.migration.transfer import copy_images, copy_volume, group_by_base_layer
from skep.api.errors import SkepError


def execute_plan(env: MigrationEnv, inventory: Inventory, plan: MigrationPlan) -> int:
    """Run all steps, continuing after failures; return the number of failed steps."""
    steps = list(_build_steps(env, inventory, plan))
    failures = 0
    for number, (label, step) in enumerate(steps, 1):
        env.progress.print_line(f"[{number}/{len(steps)}] {label}")
        try:
            step()
        except (SkepError, OSError) as error:
            failures += 1
            env.progress.print_line(f"failed: {label}: {error}")
        finally:
            finish_switchover(env)
    return failures


def _build_steps(
    env: MigrationEnv, inventory: Inventory, plan: MigrationPlan
) -> Iterator[tuple[str, Callable[[], object]]]:
    for images in group_by_base_layer(env.docker_api, plan.images):
        names = [name for image in images for name in image.tags or [image.image_id[7:19]]]
        yield f"image {', '.join(names)}", partial(copy_images, env, images)
    for network in plan.networks:
        request = build_network_request(network)
        yield (
            f"network {get_name(network)}",
            partial(env.skep_api.post, "/networks/create", request),
        )
    remaining_volumes = {get_name(volume): volume for volume in plan.volumes}
    for group in plan.groups:
        volumes = [
            remaining_volumes.pop(name)
            for container in group
            for name in get_volume_names(container)
            if name in remaining_volumes
        ]
        names = [get_name(container) for container in group]
        yield (
            f"container {', '.join(names)}",
            partial(switch_over, env, inventory, group, volumes),
        )
    for name, volume in remaining_volumes.items():
        yield f"volume {name}", partial(copy_volume, env, inventory, volume)
