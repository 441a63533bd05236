"""Summarize a job's schedule and its latest run."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import lru_cache

from cronsim import CronSim

from manager.orchestrator.core.cron_schedule import CronSchedule, find_next_run_ns, find_schedule
from manager.runs.core.job import describe_run
from manager.state.core.query import View
from manager.state.objects.service import Service
from skep.api.types.monitoring.summaries import JobSummary
from skep.process.times import to_api_time


def summarize_job(view: View, service: Service, now_ns: int) -> JobSummary | None:
    """Return a job's summary; None if the service is not a job."""
    if (run := service.job) is None:
        return None
    schedule, next_ns = find_schedule(service), find_next_run_ns(service, now_ns)
    return JobSummary(
        Schedule="" if schedule is None else _describe_schedule(schedule),
        State="" if run.is_waiting else describe_run(view, service, None, now_ns).State.value,
        LastRunAt="" if run.is_waiting or not run.started_ns else to_api_time(run.started_ns),
        NextRunAt=to_api_time(next_ns) if next_ns else "",
    )


@lru_cache(maxsize=256)
def _describe_schedule(schedule: CronSchedule) -> str:
    words = CronSim(schedule.cron, datetime(2000, 1, 1, tzinfo=UTC)).explain()
    return f"{words} ({schedule.zone})"
