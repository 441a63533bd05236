"""Print the table of docs/reference/applications.md from the last months in build/apps."""

import json
from importlib import import_module
from pathlib import Path

from tests.apps.application import Application
from tests.apps.images import CACHE
from tests.apps.month import STEPS


def list_applications():
    """Return the application of each folder, by name."""
    for path in sorted(Path(__file__).parent.glob("*/test_month.py")):
        import_module(f"tests.apps.{path.parent.name}.test_month")
    return sorted((kind() for kind in Application.__subclasses__()), key=lambda x: x.name)


def store_outcome(application, step, outcome):
    """Keep a step's commands for a reader, and its counts for the table."""
    folder = CACHE / application.name
    with (folder / "month.log").open("a") as log:
        parts = (f"## {step}", *outcome.commands, *outcome.failures, *outcome.problems, "")
        print(*parts, sep="\n", file=log)
    counts = {
        "step": step,
        "requests": outcome.request_count,
        "failures": len(outcome.failures),
        "lines": outcome.line_count,
        "problems": len(outcome.problems),
    }
    with (folder / "month.jsonl").open("a") as file:
        print(json.dumps(counts), file=file)


def forget_outcomes(application):
    for name in ("month.log", "month.jsonl"):
        (CACHE / application.name / name).unlink(missing_ok=True)


def format_table(applications):
    """Return the failed requests of each step and application. Bold ones belong to a problem."""
    months = {x.title: month for x in applications if (month := _read_counts(x))}
    rows = [["step", *months, "lines"], ["---"] * (len(months) + 2)]
    for step in STEPS:
        counts = [month.get(step.__name__) for month in months.values()]
        if lines := [count["lines"] for count in counts if count]:
            span = " to ".join(map(str, sorted({min(lines), max(lines)})))
            rows.append([step.__name__.replace("_", " "), *map(_format_failures, counts), span])
    totals = (sum(count["requests"] for count in month.values()) for month in months.values())
    rows.append(["requests in all", *(f"{total:,}" for total in totals), ""])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _read_counts(application):
    path = CACHE / application.name / "month.jsonl"
    lines = path.read_text().splitlines() if path.exists() else []
    return {counts["step"]: counts for counts in map(json.loads, lines)}


def _format_failures(counts):
    if counts is None:
        return ""
    return f"**{counts['failures']}**" if counts["problems"] else str(counts["failures"])


if __name__ == "__main__":
    print(format_table(list_applications()))
