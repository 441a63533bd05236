"""Recurring jobs: `skep.schedule=0 3 * * *`."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from enum import StrEnum
from functools import cache
from typing import Final
from zoneinfo import ZoneInfo, available_timezones

from cronsim import CronSim, CronSimError
from msgspec import Struct
from msgspec.structs import replace

from api.cluster_errors import InvalidSpec
from api.types.services import ServiceSpec
from manager.core.cron_syntax import normalize_cron
from manager.core.label_values import unquote
from manager.core.objects.service import JobRun

LABEL: Final = "skep.schedule"
_NS: Final = 10**9
_IN_TIME_NS: Final = 60 * _NS
_QUOTE_LIMIT: Final = 64


class Overlap(StrEnum):
    """What happens to a run that is due while the previous one continues."""

    SKIP = "skip"
    WAIT = "wait"
    REPLACE = "replace"


class CronSchedule(Struct, frozen=True, kw_only=True):
    """The schedule of a job.

    runs_missed: if a run was due while there was no leader, run once late.
    """

    cron: str
    zone: str = "UTC"
    overlap: Overlap = Overlap.SKIP
    runs_missed: bool = True

    def next_ns(self, after_ns: int) -> int:
        """Return the first due time after `after_ns`; 0 for never."""
        after = datetime.fromtimestamp(after_ns // _NS, UTC).astimezone(ZoneInfo(self.zone))
        # While an hour repeats, cronsim first yields the fixed times of its earlier pass.
        moments_ns = (int(moment.timestamp()) * _NS for moment in CronSim(self.cron, after))
        return next((moment_ns for moment_ns in moments_ns if moment_ns > after_ns), 0)


def schedule_of(spec: ServiceSpec) -> CronSchedule | None:
    """Return a service's timetable; None without one.

    Errors:  InvalidSpec, with the name of an invalid label.
    """
    given = {label: unquote(spec.Labels[label]) for label in _READERS if label in spec.Labels}
    if not given:
        return None
    if LABEL not in given:
        raise InvalidSpec(f"label {next(iter(given))}: it needs {LABEL}")
    if spec.Mode.ReplicatedJob is None and spec.Mode.GlobalJob is None:
        raise InvalidSpec(f"label {LABEL}: only jobs have one (--mode replicated-job)")
    read = dict(_READERS[label](label, text) for label, text in given.items())
    return CronSchedule(**read)  # type: ignore[arg-type] # each reader gives its field's type


def has_seconds(spec: ServiceSpec) -> bool:
    """Return whether a schedule has six fields, which users of other crons read differently."""
    return len(spec.Labels.get(LABEL, "").replace(", ", ",").split(maxsplit=6)) == 6


def has_new_spelling(spec: ServiceSpec) -> bool:
    """Return whether a valid schedule is spelled in a way that release 0.2.0 cannot read."""
    try:
        timetable = schedule_of(spec)
    except InvalidSpec:
        return False
    if timetable is None:
        return False
    given = {label: spec.Labels[label].strip() for label in _READERS if label in spec.Labels}
    if given.pop(LABEL).upper().split() != timetable.cron.split():
        return True
    return not set(given.values()) <= {timetable.zone, "run", *Overlap}


def _cron(label: str, text: str) -> tuple[str, object]:
    try:
        cron = normalize_cron(text)
        first = next(CronSim(cron, datetime(2000, 1, 1, tzinfo=UTC)), None)
    except (CronSimError, ValueError, TypeError) as error:  # TypeError: cronsim, for `5L/2`
        raise InvalidSpec(
            f"label {label}: {error}: {text[:_QUOTE_LIMIT]!r}; "
            "write minute, hour, day, month, weekday: 0 3 * * *"
        ) from error
    if first is None:
        raise InvalidSpec(f"label {label}: no date matches {text[:_QUOTE_LIMIT]!r}")
    return "cron", cron


def _zone(label: str, text: str) -> tuple[str, object]:
    name = text[:_QUOTE_LIMIT]
    try:
        ZoneInfo(name)
    except (KeyError, ValueError, OSError, TypeError) as error:
        if name.lower() not in _zone_names():
            raise InvalidSpec(
                f"label {label}: no time zone {name!r}: write Europe/Berlin"
            ) from error
        name = _zone_names()[name.lower()]
    return "zone", name


@cache
def _zone_names() -> Mapping[str, str]:
    return {name.lower(): name for name in available_timezones()}


def _overlap(label: str, text: str) -> tuple[str, object]:
    return "overlap", Overlap(_one_of(label, text, [*Overlap]))


def _missed(label: str, text: str) -> tuple[str, object]:
    return "runs_missed", _one_of(label, text, ["run", "skip"]) == "run"


def _one_of(label: str, text: str, words: list[str]) -> str:
    if text.lower() not in words:
        raise InvalidSpec(
            f"label {label}: expected {', '.join(words)}, not {text[:_QUOTE_LIMIT]!r}"
        )
    return text.lower()


_READERS: Mapping[str, Callable[[str, str], tuple[str, object]]] = {
    LABEL: _cron,
    f"{LABEL}.timezone": _zone,
    f"{LABEL}.overlap": _overlap,
    f"{LABEL}.missed": _missed,
}


def due_ns(timetable: CronSchedule, run: JobRun, now_ns: int) -> int:
    """Return when the next run is due, which may be in the past; 0 for never."""
    since_ns = run.considered_ns or run.started_ns
    if not timetable.runs_missed:
        since_ns = max(since_ns, now_ns - _IN_TIME_NS)
    return timetable.next_ns(since_ns)


def next_run(timetable: CronSchedule, run: JobRun, *, is_going: bool, now_ns: int) -> JobRun:
    """Return the state of a job's run when the next one is due."""
    if is_going and timetable.overlap is Overlap.SKIP:
        return replace(run, considered_ns=now_ns)
    if is_going and timetable.overlap is Overlap.WAIT:
        return run
    return JobRun(iteration=run.iteration + 1, started_ns=now_ns, considered_ns=now_ns)
