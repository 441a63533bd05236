"""`skep autoscale`: show the load of autoscaled services, and the autoscaler's decisions."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from functools import partial

from skep.api.types.cluster.autoscale import AutoscalerStatus, MetricStatus, format_load
from skep.client.command import Command
from skep.client.connection.api_client import api_path, connect
from skep.client.output.formats import add_format_flags, print_listing, print_object
from skep.client.output.tables import format_table
from skep.client.output.terminal import colored
from skep.client.times import format_time

_HEADINGS = ("SERVICE", "REPLICAS", "MIN", "MAX", "LOAD PER TASK", "STATUS")
_METRIC_HEADINGS = ("METRIC", "TOTAL", "PER TASK", "TARGET", "REPLICAS", "NOTE")
_DECISION_HEADINGS = ("TIME", "REPLICAS", "REASON")


def _list(args: argparse.Namespace) -> None:
    statuses = connect(args).get("/cluster/autoscalers", list[AutoscalerStatus])
    print_listing(args, statuses, _HEADINGS, _format_row)


def _format_row(status: AutoscalerStatus) -> tuple[str, ...]:
    loads = (
        f"{metric.Name} {_format_per_task(metric, status)} "
        f"of {format_load(metric.Name, metric.Target)}"
        for metric in status.Metrics
    )
    counts = map(str, (status.Replicas, status.Min, status.Max))
    state = colored(status.Problem, "red") if status.Problem else status.Message or "ok"
    return (status.Service, *counts, ", ".join(loads) or "-", state)


def _add_status_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("service", metavar="SERVICE", help="the service's name or id")
    add_format_flags(parser)


def _show_status(args: argparse.Namespace) -> None:
    status = connect(args).get(api_path("services", args.service, "autoscaler"), AutoscalerStatus)
    print_object(args, status, _format_status(status))


def _format_status(status: AutoscalerStatus) -> Iterator[str]:
    yield f"{status.Service}: replicas {status.Replicas}, min {status.Min}, max {status.Max}"
    if status.Message:
        yield status.Message
    if status.Problem:
        yield colored(f"problem: {status.Problem}", "red")
    metrics = [
        (
            metric.Name,
            format_load(metric.Name, metric.Total),
            _format_per_task(metric, status),
            format_load(metric.Name, metric.Target),
            str(metric.Replicas),
            metric.Error or metric.Note,
        )
        for metric in status.Metrics
    ]
    decisions = [
        (format_time(decision.Time), f"{decision.From} -> {decision.To}", decision.Reason)
        for decision in status.Decisions
    ]
    for headings, rows in ((_METRIC_HEADINGS, metrics), (_DECISION_HEADINGS, decisions)):
        if rows:
            yield ""
            yield from format_table([headings, *rows])


def _format_per_task(metric: MetricStatus, status: AutoscalerStatus) -> str:
    load = None if metric.Total is None else metric.Total / max(status.Replicas, 1)
    return format_load(metric.Name, load)


LS = Command(
    description="List the autoscaled services, with their load and target per task, and the "
    "reason if a service cannot scale with its load.",
    examples=("skep autoscale ls", "skep autoscale ls --format '{{.Service}} {{.Replicas}}'"),
    add_arguments=partial(add_format_flags, quiet_help="print only the services' names"),
    run=_list,
)
STATUS = Command(
    description="Show an autoscaled service's metrics, the replica count that each recommends, and "
    "the last ten scaling decisions with their reasons.",
    examples=("skep autoscale status web", "skep autoscale status web --format json"),
    add_arguments=_add_status_arguments,
    run=_show_status,
)
