"""Add the plan's notes on the files that were read, and on services that differ from Compose's."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import PurePath

from skep.api.labels.table.services import CLEANS_DATA, STATEFUL
from skep.api.types.deploys.stacks import StackSpec
from skep.api.types.services import ServiceSpec
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.values import Section

_Text = tuple[str, str, str]
"""A note's kind, message and remedy."""


def add_files_note(namespace: Namespace, directory: PurePath, paths: Iterable[str]) -> None:
    """Name the compose files and the files of variables, and the rules by which they were read."""
    names = ", ".join(sorted({_format_path(PurePath(path), directory) for path in paths}))
    rules, remedy = "Compose's rules", "-c and --env-file select other files"
    if not namespace.report.is_compose:
        rules, remedy = "Docker's rules", f"{remedy}, and `name:` selects Compose's rules"
    text = f"read from {names} by {rules}"
    namespace.report.add_note("files", f"stack {namespace.name}", text, remedy)


def add_service_notes(namespace: Namespace, stack: StackSpec) -> None:
    """Add the notes that depend on what each service's definition leaves out."""
    specs = {spec.Name: spec for spec in stack.Services}
    for name, service in sorted(namespace.model["services"].items()):
        spec = specs[namespace.qualify_service(name)]
        texts = [*_iter_life_cycle_texts(service, spec)]
        if namespace.report.is_compose:
            texts += _iter_name_texts(namespace, service, spec)
        for kind, message, remedy in texts:
            namespace.report.add_note(kind, f"service {spec.Name}", message, remedy)


def _format_path(path: PurePath, directory: PurePath) -> str:
    """Return a name that is the same in every checkout."""
    if str(path) == "-":
        return "standard input"
    is_inside = path.is_relative_to(directory)
    name = path.relative_to(directory).as_posix() if is_inside else f".../{path.name}"
    return name.encode(errors="replace").decode()


def _iter_life_cycle_texts(service: Section, spec: ServiceSpec) -> Iterator[_Text]:
    deploy, check = service.get("deploy", {}), service.get("healthcheck", {})
    if spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None:
        if not (deploy.get("mode") or CLEANS_DATA.read(spec.Labels)):
            yield (
                "job",
                "treated as a job, which runs again only after a change or a failure",
                "set `deploy: {mode: replicated-job}` to confirm",
            )
        return
    if not service.get("restart") and "restart_policy" not in deploy:
        yield (
            "restart",
            "without `restart`, a task that crashes is restarted, but one that exits with 0 stays "
            "stopped until its next change, unless it serves a port",
            'to choose, write `restart: always`, `on-failure` or `"no"`',
        )
    is_checked = check.get("test") not in (None, ["NONE"]) and not check.get("disable")
    if is_checked and "start_period" not in check:
        yield (
            "health",
            "an unhealthy task is replaced, and a new one gets five minutes to turn healthy",
            "`start_period` sets that time",
        )
    linked = {link.partition(":")[0] for link in service.get("links", ())}
    if linked.difference(service.get("depends_on", ())):
        yield "links", "`links` do not order the start", "add `depends_on`"


def _iter_name_texts(namespace: Namespace, service: Section, spec: ServiceSpec) -> Iterator[_Text]:
    replicas = spec.Mode.Replicated.Replicas if spec.Mode.Replicated else None
    has_unnamed_replicas = (replicas or 1) > 1 and not STATEFUL.read(spec.Labels)
    if has_unnamed_replicas and not service.get("deploy", {}).get("endpoint_mode"):
        yield (
            "names",
            "the replicas share one virtual address, and have no names of their own",
            "look up `tasks.NAME` for their addresses, or set `deploy: {endpoint_mode: vip}` to "
            "confirm",
        )
    networks = namespace.model.get("networks", {})
    if not service.get("container_name") and any(
        networks.get(key, {}).get("external") and not attachment.get("aliases")
        for key, attachment in service.get("networks", {}).items()
    ):
        yield (
            "names",
            f"Compose's name {namespace.name}-SERVICE-1 does not resolve on an external network",
            "add `aliases` if another stack uses it",
        )
