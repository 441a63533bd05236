"""Cron schedules of recurring jobs: `skep.schedule=0 3 * * *`."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import cache, lru_cache
from typing import Final
from zoneinfo import ZoneInfo, available_timezones

from cronsim import CronSim, CronSimError
from msgspec import Struct
from msgspec.structs import replace

from manager.state.objects.service import JobRun, Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.registry import list_labels
from skep.api.labels.table.services import (
    SCHEDULE,
    SCHEDULE_MISSED,
    SCHEDULE_OVERLAP,
    SCHEDULE_TIMEZONE,
    SCHEDULES,
    OverlapPolicy,
)
from skep.api.types.services import ServiceSpec
from skep.process.times import MINUTE_NS, SECOND_NS

_ON_TIME_GRACE_NS: Final = MINUTE_NS
_MAX_QUOTED_LENGTH: Final = 64

MAX_EXPRESSION_LENGTH: Final = 1000

_MACROS: Final = {
    "@YEARLY": "0 0 1 1 *",
    "@ANNUALLY": "0 0 1 1 *",
    "@MONTHLY": "0 0 1 * *",
    "@WEEKLY": "0 0 * * 0",
    "@DAILY": "0 0 * * *",
    "@MIDNIGHT": "0 0 * * *",
    "@HOURLY": "0 * * * *",
}
_MONTHS: Final = (
    "JANUARY", "FEBRUARY", "MARCH", "APRIL", "MAY", "JUNE",
    "JULY", "AUGUST", "SEPTEMBER", "OCTOBER", "NOVEMBER", "DECEMBER",
)  # fmt: skip
_WEEKDAYS: Final = ("SUNDAY", "MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY")
# The range and the value names of each field: second, minute, hour, day, month, weekday.
_FIELDS: Final[Sequence[tuple[range, Sequence[str]]]] = (
    (range(60), ()),
    (range(60), ()),
    (range(24), ()),
    (range(1, 32), ()),
    (range(1, 13), _MONTHS),
    (range(7), _WEEKDAYS),
)
_RANGE: Final = re.compile(r"(\w{1,3})-(\w{1,3})(?:/([1-9][0-9]?))?", re.ASCII)


class CronSchedule(Struct, frozen=True, kw_only=True):
    """The schedule of a job.

    catch_up: if runs were missed while there was no leader, start one run late.
    """

    cron: str
    zone: str = "UTC"
    overlap: OverlapPolicy = OverlapPolicy.SKIP
    catch_up: bool = True

    def next_ns(self, after_ns: int) -> int:
        """Return the first due time after `after_ns`; 0 for never."""
        after = datetime.fromtimestamp(after_ns // SECOND_NS, UTC).astimezone(ZoneInfo(self.zone))
        # In the repeated hour at the end of DST, cronsim first yields times that have passed.
        times_ns = (int(time.timestamp()) * SECOND_NS for time in CronSim(self.cron, after))
        return next((time_ns for time_ns in times_ns if time_ns > after_ns), 0)


def parse_schedule(spec: ServiceSpec) -> CronSchedule | None:
    """Return a service's cron schedule, or None if it has none.

    Errors:  InvalidSpec, with the name of an invalid label.
    """
    cron, zone = SCHEDULE.parse_service(spec), SCHEDULE_TIMEZONE.parse(spec.Labels)
    overlap, missed = SCHEDULE_OVERLAP.parse(spec.Labels), SCHEDULE_MISSED.parse(spec.Labels)
    if not SCHEDULE.is_set(spec.Labels):
        return None
    return CronSchedule(
        cron=parse_cron(SCHEDULE.name, cron),
        zone=parse_zone(SCHEDULE_TIMEZONE.name, zone),
        overlap=overlap,
        catch_up=missed == "run",
    )


def has_seconds_field(spec: ServiceSpec) -> bool:
    """Return whether a cron expression has six fields, and so starts with a seconds field."""
    return len(spec.Labels.get(SCHEDULE.name, "").replace(", ", ",").split(maxsplit=6)) == 6


def uses_new_syntax(spec: ServiceSpec) -> bool:
    """Return whether a valid schedule uses syntax that release 0.2.0 cannot parse."""
    try:
        schedule = parse_schedule(spec)
    except InvalidSpec:
        return False
    if schedule is None:
        return False
    names = [label.name for label in list_labels(SCHEDULES) if label.is_set(spec.Labels)]
    labels = {name: spec.Labels[name].strip() for name in names}
    if labels.pop(SCHEDULE.name).upper().split() != schedule.cron.split():
        return True
    return not set(labels.values()) <= {schedule.zone, "run", *OverlapPolicy}


@lru_cache(maxsize=1024)  # many volumes share a schedule, and each listing parses them all
def parse_cron(label: str, text: str) -> str:
    """Return a label's cron expression in normal form. Errors: InvalidSpec."""
    try:
        cron = normalize_cron(text)
        first = next(CronSim(cron, datetime(2000, 1, 1, tzinfo=UTC)), None)
    except (CronSimError, ValueError, TypeError) as error:  # TypeError is raised on `5L/2`
        raise InvalidSpec(
            f"label {label}: {error}: {text[:_MAX_QUOTED_LENGTH]!r}; "
            "write minute, hour, day, month, weekday: 0 3 * * *"
        ) from error
    if first is None:
        raise InvalidSpec(f"label {label}: no date matches {text[:_MAX_QUOTED_LENGTH]!r}")
    return cron


def parse_zone(label: str, text: str) -> str:
    """Return the name of a label's time zone. Errors: InvalidSpec."""
    name = text[:_MAX_QUOTED_LENGTH]
    try:
        ZoneInfo(name)
    except (KeyError, ValueError, OSError, TypeError) as error:
        if name.lower() not in _zone_names():
            raise InvalidSpec(
                f"label {label}: no time zone {name!r}: write Europe/Berlin"
            ) from error
        name = _zone_names()[name.lower()]
    return name


@cache
def _zone_names() -> Mapping[str, str]:
    return {name.lower(): name for name in available_timezones()}


def compute_due_ns(schedule: CronSchedule, run: JobRun, now_ns: int) -> int:
    """Return the time of the next run, which may be in the past. Return 0 if there is none."""
    since_ns = run.considered_ns or run.started_ns
    if not schedule.catch_up:
        since_ns = max(since_ns, now_ns - _ON_TIME_GRACE_NS)
    return schedule.next_ns(since_ns)


def find_next_run_ns(service: Service, now_ns: int) -> int:
    """Return the time of a job's next scheduled run, or 0 if it has no valid schedule."""
    if service.job is None or (schedule := find_schedule(service)) is None:
        return 0
    return compute_due_ns(schedule, service.job, now_ns)


def find_schedule(service: Service) -> CronSchedule | None:
    """Return a job's schedule, or None if it is missing or invalid."""
    try:
        return parse_schedule(service.spec)
    except InvalidSpec:  # stored by an older release; reported in the job's update status
        return None


def changes_run_times(service: Service, spec: ServiceSpec) -> bool:
    """Return whether a spec has a valid schedule with other times than the job's present one."""
    old, new = find_schedule(service), find_schedule(replace(service, spec=spec))
    return new is not None and (old is None or (old.cron, old.zone) != (new.cron, new.zone))


def apply_overlap_policy(
    schedule: CronSchedule, run: JobRun, *, is_running: bool, now_ns: int
) -> JobRun:
    """Return the job's run state after a scheduled time, according to the overlap policy."""
    if is_running and schedule.overlap is OverlapPolicy.SKIP:
        return replace(run, considered_ns=now_ns)
    if is_running and schedule.overlap is OverlapPolicy.WAIT:
        return run
    return JobRun(iteration=run.iteration + 1, started_ns=now_ns, considered_ns=now_ns)


def normalize_cron(text: str) -> str:
    """Uppercase an expression, expand macros and wrap-around ranges, and abbreviate long names.

    Any other expression changes only in case and whitespace.
    Errors:  ValueError, with the reason.
    """
    if len(text) > MAX_EXPRESSION_LENGTH:
        raise ValueError(f"it has {len(text)} characters, the limit is {MAX_EXPRESSION_LENGTH}")
    text = text.upper()
    if text.startswith("@") and text not in _MACROS:
        raise ValueError(f"the macros are {', '.join(_MACROS).lower()}")
    fields = _MACROS.get(text, text).replace(", ", ",").split()
    if len(fields) == 5:
        # With six fields, `?` indicates Quartz, which numbers the weekdays differently.
        fields[2], fields[4] = ("*" if day == "?" else day for day in (fields[2], fields[4]))
    elif len(fields) != 6:
        return text
    return " ".join(
        ",".join(_normalize_item(item, values, names) for item in field.split(","))
        for field, (values, names) in zip(fields, _FIELDS[-len(fields) :], strict=True)
    )


def _normalize_item(item: str, values: range, names: Sequence[str]) -> str:
    def shorten(word: re.Match[str]) -> str:
        return word[0][:3] if any(name.startswith(word[0]) for name in names) else word[0]

    item = re.sub("[A-Z]{4,}", shorten, item)
    match = _RANGE.fullmatch(item)
    if match is None:
        return item
    numbers = {name[:3]: value for name, value in zip(names, values, strict=False)}
    first, last = (int(end) if end.isdecimal() else numbers.get(end) for end in match.group(1, 2))
    if first is None or last is None or first <= last or first not in values or last not in values:
        return item
    wrapped = [*range(first, values.stop), *range(values.start, last + 1)]
    return ",".join(map(str, wrapped[:: int(match[3] or 1)]))
