"""Run a command of a Dockerfile in a tree that becomes a layer."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from contextlib import AsyncExitStack
from pathlib import Path

from msgspec.structs import replace

from api.errors import Expired
from engine.builder.cache.record import LayerChain
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.executor.emulation import Heard, explain
from engine.builder.executor.executor import RunExecutor
from engine.builder.executor.run_mounts import Shown, show
from engine.builder.executor.runc import Output, StepOrder
from engine.builder.executor.step_container import container_of, etc_files, spec_of
from engine.builder.plan.steps import RunCommand
from engine.builder.snapshots.mount_points import MountPoint
from engine.containers.oci_spec import MountedRootfs, find_user
from engine.containers.record import ContainerRecord
from engine.containers.teardown import runtime_of
from engine.core.errors import RuntimeFailed
from engine.core.runtime.oci_mounts import SpecMount
from engine.core.runtime.users import User
from engine.networks.sandbox import Sandbox
from process.tasks import run_to_completion

_ETC = ("hosts", "resolv.conf")
# Mount points that are kept out of the layer. As with BuildKit, /dev, /proc and /sys are not.
_PLACES = tuple(MountPoint(f"/etc/{name}", is_file=True) for name in _ETC)


async def run_command(
    executor: RunExecutor,
    tree_id: str,
    below: LayerChain,
    command: RunCommand,
    trees: Mapping[str, LayerChain],
    output: Output,
    *,
    is_anew: bool = False,
) -> None:
    """Run a command; the tree `tree_id` then holds what it changed.

    All that it was given is taken away again, also from a call that is cancelled; the tree is the
    caller's to keep or discard.
    Errors:  StepFailed (another exit code than 0), RuntimeFailed (no such program), ForeignCommand
             (one for another processor), Expired (the operator's limit), and what mounts and
             networks raise.
    """
    containers = executor.env.containers
    container = container_of(containers, tree_id, command, executor.host_config, executor.options)
    async with AsyncExitStack() as undo:
        shown = await show(executor, tree_id, command.mounts, trees, undo, is_anew=is_anew)
        # Not before: a cache directory may have to be waited for.
        await undo.enter_async_context(executor.env.running_steps.slots)
        sandbox = await undo.enter_async_context(executor.sandboxes.lend(container))
        layers = executor.env.cache.disk_names(below)
        root = await executor.env.snapshotter.create_snapshot(
            tree_id, layers, [*_PLACES, *shown.places]
        )
        rooted = MountedRootfs(root, await _user(executor, container, root))
        heard = Heard(output)
        try:
            code = await _run(executor, container, rooted, sandbox, shown, command, heard)
        except RuntimeFailed:
            await explain(containers, root, command.arguments, command.environment)
            raise
        if code != 0 and heard.is_not_begun():
            await explain(containers, root, command.arguments, command.environment)
    if code != 0:
        words = json.dumps(" ".join(command.arguments), ensure_ascii=False)
        raise StepFailed(f"process {words} did not complete successfully: exit code: {code}", code)


async def _user(executor: RunExecutor, container: ContainerRecord, root: Path) -> User:
    """Return who runs the command; without a word it is root, whatever the tree's files say."""
    if not container.config.User:
        return User()
    return await find_user(executor.env.containers, root, container.config.User, None)


async def _run(
    executor: RunExecutor,
    container: ContainerRecord,
    rooted: MountedRootfs,
    sandbox: Sandbox | None,
    shown: Shown,
    command: RunCommand,
    output: Output,
) -> int:
    env = executor.env
    config = container.config
    variables = [*(config.Env or []), *shown.variables]
    container = replace(container, config=replace(config, Env=variables))
    bundle = env.containers.bundles.directory(container.id)
    asked = {mount.destination for mount in shown.mounts}
    etc = [
        SpecMount(destination=f"/etc/{name}", source=str(bundle / name), read_only=True)
        for name in _ETC
        if f"/etc/{name}" not in asked
    ]
    spec = await spec_of(env.containers, container, rooted, sandbox, [*shown.mounts, *etc])
    order = StepOrder(
        container_id=container.id,
        bundle=bundle,
        runtime=runtime_of(env.containers, container.runtime),
        files=etc_files(env.containers, container, sandbox),
    )
    try:
        await env.containers.bundles.write(container.id, spec)
        limit_s = env.settings.current.builder.step_timeout_s or None
        async with asyncio.timeout(limit_s):
            return await env.runner.run(order, output)
    except TimeoutError as error:
        raise Expired(f"the command ran longer than {limit_s} seconds, the limit here") from error
    finally:
        await run_to_completion(_clean(executor, order))


async def _clean(executor: RunExecutor, order: StepOrder) -> None:
    containers = executor.env.containers
    await containers.runtime.delete(order.runtime, order.container_id)
    await containers.bundles.remove(order.container_id)
