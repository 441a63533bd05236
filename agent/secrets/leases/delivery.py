"""Deliver secrets leased from Vault to their task, and replace the leases before they expire.

If a task supports secret reloading, its files are switched to the new values. Otherwise, and for
secrets in environment variables, the node asks the managers to replace the task.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, TypeAlias

from msgspec.structs import replace

from agent.secrets.leases.core.lease import Lease, Phase, find_newest
from agent.secrets.leases.core.requests import LeaseRequest, build_lease_requests
from agent.secrets.leases.task_leases import TaskLeases
from agent.secrets.notices import TEMPORARY_ERRORS
from skep.api.container_templates import TemplateContext, build_expander
from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.secret_variables import list_variable_source_ids
from skep.api.templates.limits import Budget
from skep.api.templates.values import OPTIONAL
from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.process.tasks import wait_first

WriteFiles: TypeAlias = Callable[[], Awaitable[object]]
"""Builds a task's files (which calls `resolve`) and writes them."""

_PROBE_INTERVAL_S: Final = 15.0


async def resolve(
    leases: TaskLeases, secrets: Sequence[AssignedSecret], context: TemplateContext
) -> dict[str, AssignedSecret]:
    """Return a task's leased secrets with their values, by id. Acquire any missing leases.

    Waits while Vault or the managers are unavailable. Errors: SkepError if a request is denied.
    """
    requests = build_lease_requests(
        secrets, build_expander(context, Budget(is_stored=True), OPTIONAL)
    )
    for request in requests:
        while find_newest(leases.in_use, request) is None:
            await _wait_for_lease(leases, request)
    newest = [lease for request in requests if (lease := find_newest(leases.in_use, request))]
    leases.mark_replaced([lease for lease in leases.in_use if lease not in newest])
    await leases.save()
    values = {id_: value for lease in newest for id_, value in lease.values.items()}
    return {secret.ID: replace(secret, Data=values[secret.ID]) for secret in secrets}


async def replace_before_start(leases: TaskLeases, write_files: WriteFiles) -> None:
    """Replace leases that neared expiry while the task waited to start. Errors: see `resolve`."""
    now_s = leases.env.clock.now_s()
    # A task should not start with credentials whose renewal Vault refuses.
    if due := [
        lease for lease in leases.in_use if _get_replace_time_s(lease) <= now_s or lease.is_refused
    ]:
        for lease in due:
            if _needs_successor(leases, lease):
                await _wait_for_lease(leases, lease.request)
        await write_files()
        leases.retire([lease for lease in leases.in_use if lease.phase is Phase.REPLACED])
        await leases.save()


async def follow(leases: TaskLeases, task: AssignedTask, switch_files: WriteFiles | None) -> None:
    """Keep a running task supplied with valid credentials, until cancelled.

    switch_files:  updates the files and notifies the task; None if it does not reload its secrets.
    """
    env_secret_ids = list_variable_source_ids(task.Spec, task.ServiceLabels)

    def may_switch(lease: Lease) -> bool:
        is_env_secret = any(secret.id in env_secret_ids for secret in lease.request.secrets)
        return switch_files is not None and not is_env_secret

    async with asyncio.TaskGroup() as group:
        if switch_files is not None:
            group.create_task(_switch_when_due(leases, may_switch, switch_files))
        if task.JobIteration is None:  # replacing a job's task would repeat its work
            group.create_task(
                _request_task_replacement(leases, lambda lease: not may_switch(lease))
            )


async def _wait_for_lease(leases: TaskLeases, request: LeaseRequest) -> None:
    try:
        prefix = f"waits for {request.subject}"
        await leases.notices.retry(prefix, partial(leases.acquire, request), TEMPORARY_ERRORS)
    except SkepError as error:
        raise InvalidArgument(f"{request.subject}: {error.message}") from error


async def _switch_when_due(
    leases: TaskLeases, may_switch: Callable[[Lease], bool], switch_files: WriteFiles
) -> None:
    """Replace leases as they near expiry, and switch the task's files to the new values.

    Each request is handled separately, so that one failing Vault path does not block the others.
    """
    in_progress: set[LeaseRequest] = set()

    def is_candidate(lease: Lease) -> bool:
        return may_switch(lease) and lease.request not in in_progress

    async def switch(lease: Lease) -> None:
        if has_changed := await _refresh_lease(leases, lease):
            await leases.notices.retry("cannot switch to new credentials", switch_files)
        leases.retire([lease], has_grace=has_changed)
        in_progress.remove(lease.request)

    async with asyncio.TaskGroup() as group:
        while True:
            lease, *_ = await _wait_until_due(leases, is_candidate)
            in_progress.add(lease.request)
            group.create_task(switch(lease))


async def _refresh_lease(leases: TaskLeases, lease: Lease) -> bool:
    """Acquire a successor to replace the lease; return whether the task's files need updating."""
    prefix = f"{lease.request.subject}: cannot get new credentials"
    await leases.notices.retry(prefix, partial(_acquire_successor, leases, lease))
    newest = find_newest(leases.in_use, lease.request)
    is_same = lease.may_repeat_values and newest is not None and newest.values == lease.values
    return not is_same or any(other.phase is Phase.REPLACED for other in leases.in_use)


async def _acquire_successor(leases: TaskLeases, lease: Lease) -> None:
    # Check on every retry: a reload may have delivered a secret version with a different path.
    if _needs_successor(leases, lease):
        await leases.acquire(lease.request)


async def _request_task_replacement(
    leases: TaskLeases, needs_new_task: Callable[[Lease], bool]
) -> None:
    """Request a new task while a lease is expiring; withdraw the request if a renewal succeeds."""

    async def request_if_changed(lease: Lease) -> None:
        if lease.may_repeat_values and lease.phase is Phase.ACTIVE:
            if not await _refresh_lease(leases, lease):
                leases.retire([lease])
                return
            newest = find_newest(leases.in_use, lease.request)
            if newest is not None and newest.number != lease.number:
                leases.retire([newest])  # the replacement task acquires its own lease
        await _request_task_if_login_works(leases, lease.request)

    async def wait_for_other_leases(numbers: list[int]) -> None:
        while [lease.number for lease in _list_due(leases, needs_new_task)] == numbers:
            later = (lease for lease in leases.in_use if lease.number not in numbers)
            await leases.wait_for_change(map(_get_replace_time_s, filter(needs_new_task, later)))

    while True:
        due = await _wait_until_due(leases, needs_new_task)
        # Prefer a lease whose values are sure to change, because it always needs a new task. Other
        # leases must be read again first, and that read may keep failing.
        lease = min(due, key=lambda lease: lease.may_repeat_values)
        await wait_first(request_if_changed(lease), wait_for_other_leases([d.number for d in due]))
        if not _list_due(leases, needs_new_task):
            leases.notices.set_lease_expiring(False)


async def _request_task_if_login_works(leases: TaskLeases, request: LeaseRequest) -> None:
    """Request a replacement task, but only as long as logging in to Vault succeeds.

    The managers may stop this task before starting the new one, which cannot start without Vault.
    """

    async def probe() -> None:
        try:
            await leases.acquire(request, should_read=False)
        except SkepError:
            leases.notices.set_lease_expiring(False)
            raise

    while True:
        await leases.notices.retry(f"{request.subject}: cannot get new credentials", probe)
        leases.notices.set_lease_expiring(True)
        await leases.env.clock.sleep(_PROBE_INTERVAL_S)


async def _wait_until_due(leases: TaskLeases, is_selected: Callable[[Lease], bool]) -> list[Lease]:
    """Wait until some of the selected leases must be replaced; return them."""
    while not (due := _list_due(leases, is_selected)):
        await leases.wait_for_change(map(_get_replace_time_s, filter(is_selected, leases.in_use)))
    return due


def _list_due(leases: TaskLeases, is_selected: Callable[[Lease], bool]) -> list[Lease]:
    now_s = leases.env.clock.now_s()
    return [
        lease
        for lease in leases.in_use
        if is_selected(lease) and _get_replace_time_s(lease) <= now_s
    ]


def _get_replace_time_s(lease: Lease) -> float:
    return 0 if lease.phase is Phase.REPLACED else lease.replace_at_s


def _needs_successor(leases: TaskLeases, lease: Lease) -> bool:
    newest = find_newest(leases.in_use, lease.request)
    return newest is not None and newest.number == lease.number
