"""`skep service scale`: set the replicas of services, and wait until they run."""

from __future__ import annotations

import argparse
import re
import time
from typing import Any

import msgspec

from skep.api.errors import InvalidArgument, strip_rpc_prefix
from skep.api.reasons.errors import ErrorReason
from skep.api.types.services import Service, ServiceUpdateResponse
from skep.api.types.tasks import Task, TaskState
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, connect
from skep.client.connection.objects import find_down_nodes, has_container, list_objects
from skep.client.core.scaling import ScaleProgress, assess_scaling
from skep.client.exit_codes import ExitCode
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_error, print_lines, print_warnings
from skep.client.waiting import add_detach_flag, add_timeout_flag, wait

_DEFAULT_MONITOR_S = 5.0
_MAX_OBSTACLE_S = 30.0
_MAX_ATTEMPTS = 5


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "counts",
        metavar="SERVICE=REPLICAS",
        nargs="+",
        type=_parse_count,
        help="a service, and its new number of tasks; for a job, of completions",
    )
    add_detach_flag(parser, "do not wait for the tasks")
    add_timeout_flag(parser)


def _parse_count(text: str) -> tuple[str, int]:
    if not (match := re.fullmatch(r"([^=]+)=([0-9]{1,18})", text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not SERVICE=REPLICAS, such as web=3")
    return match[1], int(match[2])


def _scale(args: argparse.Namespace) -> int:
    api, watches, counts = connect(args), {}, dict(args.counts)
    is_refused = False
    for ref, count in counts.items():
        try:
            watch = _set_count(api, ref, count)
        except (ErrorResponse, InvalidArgument) as error:
            print_error(f"{args.prog}: {ref}: {strip_rpc_prefix(error.message)}")
            is_refused = True
        else:
            watches[watch.name] = watch
            print_lines([f"{ref} scaled to {count}"])

    def poll(progress: Progress) -> ExitCode | None:
        for watch in watches.values():
            if watch.exit_code is None:
                watch.poll(progress)
        progress.update(*(f"{name}: {watch.state}" for name, watch in watches.items()))
        exit_codes = [watch.exit_code for watch in watches.values()]
        return None if None in exit_codes else max(filter(None, exit_codes), default=ExitCode.OK)

    on_timeout = f"the scaling continues: see `skep service ps {' '.join(watches)}`"
    exit_code = ExitCode.OK if args.detach else wait(args, poll, on_timeout=on_timeout)
    return ExitCode.FAILED if is_refused else exit_code


def _set_count(api: ApiClient, ref: str, count: int) -> _ScaleWatch:
    """Update a service, again if another change comes between the read and the write."""
    attempts = 0
    while True:
        # Edit the JSON, so that fields which only a newer manager knows are sent back.
        document = api.get(api_path("services", ref), dict[str, Any])
        service, mode = msgspec.convert(document, Service), document["Spec"]["Mode"]
        if service.Spec.Mode.Replicated is not None:
            mode["Replicated"]["Replicas"] = count
        elif service.Spec.Mode.ReplicatedJob is not None:
            mode["ReplicatedJob"]["TotalCompletions"] = count
        else:
            raise InvalidArgument("scale can only be used with replicated or replicated-job mode")
        watch = _ScaleWatch(api, service, count)
        path, query = api_path("services", service.ID, "update"), {"version": service.Version.Index}
        try:
            response = api.post(path, ServiceUpdateResponse, query=query, body=document["Spec"])
        except ErrorResponse as error:
            attempts += 1
            if ErrorReason.OUT_OF_SEQUENCE not in error.reasons or attempts == _MAX_ATTEMPTS:
                raise
        else:
            print_warnings(response.Warnings or ())
            return watch


class _ScaleWatch:
    """Polls one service until `exit_code` is set. Create it before the service is changed."""

    def __init__(self, api: ApiClient, service: Service, count: int) -> None:
        self.name = service.Spec.Name
        self.state = ""
        self.exit_code: ExitCode | None = None
        self._api = api
        self._before = service
        self._count = count
        tasks = self._list_tasks()
        self._ended_ids = {task.ID for task in tasks if task.Status.State > TaskState.RUNNING}
        self._running_ids = {task.ID for task in tasks if task.Status.State is TaskState.RUNNING}
        self._ready_since_s: dict[str, float] = {}
        self._obstacle_since_s: float | None = None

    def poll(self, progress: Progress) -> None:
        service = self._api.get(api_path("services", self._before.ID), Service)
        mode, job = service.Spec.Mode, service.JobStatus
        count = mode.Replicated and mode.Replicated.Replicas
        count = mode.ReplicatedJob.TotalCompletions if mode.ReplicatedJob else count
        if (count or 0) != self._count:
            self._fail(progress, f"its autoscaler or another command has scaled it to {count}")
            return
        if job is not None and job.NextExecution:
            self.state, self.exit_code = "its next run has the new count", ExitCode.OK
            return
        iteration = None if job is None else job.JobIteration
        tasks = [task for task in self._list_tasks() if task.JobIteration == iteration]
        scaling = assess_scaling(tasks, self._count, self._ended_ids, is_job=job is not None)
        self.state = f"{scaling.ready} of {self._count} tasks {'have completed' if job else 'run'}"
        if problem := self._find_problem(scaling):
            self._fail(progress, problem)
        elif scaling.obstacle:
            self.state += f"; {scaling.obstacle}"
        is_stable = job is not None or self._is_stable(scaling)
        if not problem and scaling.is_reached and is_stable and not self._is_stopping(tasks):
            self.state, self.exit_code = f"{self.state}; converged", ExitCode.OK

    def _find_problem(self, scaling: ScaleProgress) -> str:
        now_s = time.monotonic()
        self._obstacle_since_s = (self._obstacle_since_s or now_s) if scaling.obstacle else None
        is_stuck = now_s - (self._obstacle_since_s or now_s) >= _MAX_OBSTACLE_S
        return scaling.failure or (scaling.obstacle if is_stuck else "")

    def _is_stable(self, scaling: ScaleProgress) -> bool:
        """Return whether each new task has run for the monitor period of updates."""
        now_s, config = time.monotonic(), self._before.Spec.UpdateConfig
        monitor_s = (config.Monitor / 1e9 if config else 0) or _DEFAULT_MONITOR_S
        new_ids = scaling.ready_ids - self._running_ids
        ages_s = [now_s - self._ready_since_s.setdefault(task_id, now_s) for task_id in new_ids]
        return min(ages_s, default=monitor_s) >= monitor_s

    def _is_stopping(self, tasks: list[Task]) -> bool:
        surplus = [t for t in tasks if t.DesiredState is TaskState.REMOVE and has_container(t)]
        down_nodes = find_down_nodes(self._api, surplus)
        return any(task.NodeID not in down_nodes for task in surplus)

    def _fail(self, progress: Progress, reason: str) -> None:
        self.exit_code = ExitCode.FAILED
        progress.warn(f"{self.name}: {reason}; see `skep service ps --no-trunc {self.name}`")

    def _list_tasks(self) -> list[Task]:
        return list_objects(self._api, "/tasks", Task, {"service": [self._before.ID]})


SCALE = Command(
    description="Set the number of tasks of services. Wait until the surplus tasks have stopped, "
    "and the new ones have run for the monitor period of updates, by default 5 s.\n\n"
    "Exit codes: 0: converged; 1: refused, a slot's tasks have failed three times, or a slot has "
    "had no task or no node for 30 s; 4: timed out; 5: the service is gone, or no response from "
    "the daemon. A service keeps its new count if the wait fails.",
    examples=("skep service scale shop_web=5", "skep service scale -d web=0 worker=0"),
    add_arguments=_add_arguments,
    run=_scale,
)
