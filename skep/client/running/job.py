"""Start a job's next run, stream its tasks' output, and return its exit code."""

from __future__ import annotations

import threading
import time

from skep.api.errors import Conflict, SkepError
from skep.api.types.cluster.runs import JobRunResponse, JobRunState, JobRunStatus, RunTask
from skep.api.types.tasks import TaskState
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.output.terminal import print_error, print_warning
from skep.client.running.polling import REQUEST_TIMEOUT_S, PlacementWatch, poll, report_exit_code
from skep.client.running.streams import copy_output

_PREVIOUS_RUN_POLL_S = 1.0


def run_job(api: ApiClient, service: str) -> int:
    """Run a job now; return 0, or the exit code of a task that has failed. Errors: SkepError."""
    iteration = _start(api, service)
    try:
        return _follow(api, service, iteration)
    except KeyboardInterrupt:
        print_warning(f"interrupted; the job continues: see `skep service ps {service}`")
        raise


def _start(api: ApiClient, service: str) -> int:
    path = api_path("services", service, "job-run")
    response = api.post(path, JobRunResponse)
    if response.MustWait:
        print_error(f"Waiting for the current run of {service} to end")
    while response.MustWait:
        while api.get(path, JobRunStatus).State is JobRunState.RUNNING:
            time.sleep(_PREVIOUS_RUN_POLL_S)
        time.sleep(_PREVIOUS_RUN_POLL_S)
        response = api.post(path, JobRunResponse)
    return response.Iteration


def _follow(api: ApiClient, service: str, iteration: int) -> int:
    path, watch = api_path("services", service, "job-run"), PlacementWatch()
    readers: dict[str, threading.Thread] = {}
    query = {"iteration": iteration}
    for run in poll(lambda: api.get(path, JobRunStatus, query=query, timeout_s=REQUEST_TIMEOUT_S)):
        for task in run.Tasks:
            if task.ID not in readers and task.ContainerID and task.State >= TaskState.RUNNING:
                readers[task.ID] = threading.Thread(target=_show_log, args=(api, task), daemon=True)
                readers[task.ID].start()
        if run.State is not JobRunState.RUNNING:
            break
        # Report placement problems only if no active task could be holding the needed resources.
        if not any(
            TaskState.ACCEPTED <= t.State <= TaskState.RUNNING and not t.Err for t in run.Tasks
        ):
            for problem in filter(None, map(watch.find_problem, run.Tasks)):
                raise Conflict(f"the run cannot start yet, and stays pending: {problem}")
    for task in run.Tasks:
        if task.ID in readers and task.State > TaskState.RUNNING:
            readers[task.ID].join()
    return _report_result(service, run)


def _report_result(service: str, run: JobRunStatus) -> int:
    if run.State is JobRunState.COMPLETE:
        return 0
    if run.State is JobRunState.REPLACED:
        raise Conflict(f"a newer run of {service} has replaced this one")
    if run.State is JobRunState.RETRYING:
        print_warning(
            f"the job has failed, and is restarted without limit: see `skep service ps {service}`"
        )
    failed = [task for task in run.Tasks if task.State > TaskState.COMPLETE]
    return report_exit_code(failed[-1])


def _show_log(api: ApiClient, task: RunTask) -> None:
    path = api_path("containers", task.ContainerID, "logs")
    query = {"follow": 1, "stdout": 1, "stderr": 1}
    try:
        with api.open("GET", path, query=query, timeout_s=None) as response:
            copy_output(response.read1, is_raw=task.Tty)
    except BrokenPipeError:
        pass  # our stdout was closed; still wait for the job's result
    except SkepError as error:
        print_warning(f"the output of {task.Name} is incomplete: {error.message}")
