"""Build the dynamic configuration for Traefik's HTTP provider, with canary weights.

A swarm service `web` becomes these Traefik services:

    web          all tasks; during a rollout, a weighted service over the two below
    web.stable   the stable (old) tasks
    web.canary   the canary (new) tasks; also the target of routers that match a header or cookie

If the labels define several Traefik services, each is named `web.NAME`. Each further port in
`skep.http.port` is served as `web.PORT`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from typing import Final

from manager.allocator.core.vips import list_service_networks
from manager.gateway.core.traefik_options import (
    ROUTER_OPTIONS,
    SCHEME_OPTION,
    SERVICE_OPTIONS,
    Document,
    translate,
)
from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.core.traffic import build_split, compute_target_weights
from manager.state.core.query import View
from manager.state.objects.rollout import FULL_SHARE
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.replication import find_serving_primary
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.targets import gets_traffic, is_target_of
from skep.api.labels.http import HttpSettings, http_settings
from skep.api.labels.http_options import list_guards
from skep.api.labels.replication import has_role_probe
from skep.api.labels.traefik import (
    HTTP_PROVIDER,
    Options,
    TraefikLabels,
    get_server_port,
    traefik_labels,
)
from skep.api.node_networks import is_node_local
from skep.api.types.networking.gateway import RequestField, Split

_NAME = re.compile(r"[a-z0-9_-]{1,100}")
_STICKY_OPTION: Final = "loadbalancer.sticky.cookie.httponly"
_NO_LABELS: Final = TraefikLabels({})


def build_traefik_configuration(view: View, default_network: str = "") -> Document:
    """Return the configuration. `default_network` applies to services without a network label."""
    http: Document = {"routers": {}, "services": {}}
    for service in view.services:
        if not service.is_removed:
            _add_service(http, view, service, default_network)
    # Traefik rejects an empty section.
    sections = {name: section for name, section in http.items() if section}
    return {"http": sections} if sections else {}


def list_serving_tasks(view: View, service: Service) -> list[Task]:
    """Return the running, healthy tasks, except standbys and tasks whose weight is 0."""
    targets = [task for task in _list_without_standbys(view, service) if gets_traffic(view, task)]
    weights = compute_target_weights(view, service, targets)
    return [task for task in targets if weights[task.id]]


def _list_without_standbys(view: View, service: Service) -> list[Task]:
    tasks = view.tasks.by(service=service.id)
    if (primary := find_serving_primary(view, tasks)) is not None:
        return [primary]
    return [task for task in tasks if not has_role_probe(task.service_labels)]


def _add_service(http: Document, view: View, service: Service, default_network: str) -> None:
    traefik = traefik_labels(service.spec.Labels) or _NO_LABELS
    settings = http_settings(service.spec.Labels)
    if traefik is _NO_LABELS and settings is None:
        return
    if settings is not None and list_guards(service.spec.Labels):
        return  # Traefik would reach the tasks without the gateway's guards
    network_id = _choose_network(view, service, traefik.network or default_network)
    if not network_id:
        return
    targets = {
        task.id: task
        for task in _list_without_standbys(view, service)
        if is_target_of(view, task, service.id, network_id)
    }
    split = _build_split(view, service, targets.keys())
    canary_tasks = [targets.pop(task_id) for task_id in (split.canaries if split else ())]
    for name, options, url_template in _iter_backends(service.spec.Name, traefik, settings):
        stable_balancer = _build_load_balancer(
            name, options, url_template, targets.values(), network_id
        )
        canary_balancer = _build_load_balancer(
            name, options, url_template, canary_tasks, network_id
        )
        if split is None or not canary_tasks:
            http["services"][name] = stable_balancer
            continue
        http["services"] |= {f"{name}.stable": stable_balancer, f"{name}.canary": canary_balancer}
        canary_weight = FULL_SHARE if split.share and not targets else split.share
        is_sticky = split.sticky is not None or "sticky" in stable_balancer["loadBalancer"]
        http["services"][name] = _build_weighted_service(
            name, canary_weight, split.salt if is_sticky else ""
        )
        http["routers"] |= _build_canary_routers(name, traefik, split.matches)


def _choose_network(view: View, service: Service, name: str) -> str:
    """Return the id of the network `name` or, as Traefik does, of the service's first network."""
    networks = [
        view.unfiltered.networks.get(network_id)
        for network_id in list_service_networks(service.spec, "")
    ]
    # Skip `--config-from` networks, on which only the nodes know the tasks' addresses.
    ids_by_name = {
        network.spec.Name: network.id
        for network in networks
        if network is not None and (network.ipam is not None or not is_node_local(network.spec))
    }
    return ids_by_name.get(name) or next(iter(ids_by_name.values()), "")


def _build_split(view: View, service: Service, targets: Iterable[str]) -> Split | None:
    rollout = active_rollout(view, service.id)
    if rollout is None:
        return None
    canary_tasks, _ = split_canary_and_stable(view, service)
    canary_ids = {task.id for task in canary_tasks}
    return build_split(rollout, service.spec.Labels, canary_ids.intersection(targets))


def _iter_backends(
    service_name: str, traefik: TraefikLabels, settings: HttpSettings | None
) -> Iterator[tuple[str, Options, str]]:
    """Yield the name, options and server URL template of each Traefik service."""
    services = {
        name: options for name, options in traefik.services.items() if _NAME.fullmatch(name)
    }
    is_h2c = settings is not None and settings.protocol == "h2c"
    defaults = {_STICKY_OPTION: "true"} if settings is not None and settings.is_sticky else {}
    for port in settings.extra_ports if settings is not None else ():
        if len(services) < 2 or str(port) not in services:
            yield f"{service_name}.{port}", defaults, f"{'h2c' if is_h2c else 'http'}://{{}}:{port}"
    for name, options in (services or {"": {}}).items():
        port = get_server_port(options) or (0 if settings is None else settings.port)
        scheme = options.get(SCHEME_OPTION)
        if scheme not in ("http", "https", "h2c"):
            scheme = "h2c" if is_h2c else "http"
        if port:
            full_name = f"{service_name}.{name}" if len(services) > 1 else service_name
            yield full_name, {**defaults, **options}, f"{scheme}://{{}}:{port}"


def _build_load_balancer(
    name: str, options: Options, url_template: str, tasks: Iterable[Task], network_id: str
) -> Document:
    addresses = sorted(
        network.addresses[0].partition("/")[0]
        for task in tasks
        for network in task.networks
        if network.network_id == network_id and network.addresses
    )
    balancer = {"passHostHeader": True, **translate(options, SERVICE_OPTIONS)[0]}
    if "sticky" in balancer:
        # Traefik's default cookie name depends on the service name, which changes during a rollout.
        balancer["sticky"]["cookie"].setdefault("name", f"skep-task-{name}")
    if addresses:
        hosts = (f"[{address}]" if ":" in address else address for address in addresses)
        balancer["servers"] = [{"url": url_template.format(host)} for host in hosts]
    return {"loadBalancer": balancer}


def _build_weighted_service(name: str, canary_weight: int, salt: str) -> Document:
    """Return a weighted round robin service over the stable and the canary service.

    A non-empty `salt` enables a sticky cookie, which pins each user to one of the two services.
    """
    weights = {"stable": FULL_SHARE - canary_weight, "canary": canary_weight}
    # Omit a service with weight 0, so that users with its sticky cookie move to the other one.
    children = [
        {"name": f"{name}.{side}", "weight": weight} for side, weight in weights.items() if weight
    ]
    weighted: Document = {"services": children}
    if salt:
        weighted["sticky"] = {"cookie": {"name": f"skep-side-{salt}", "httpOnly": True}}
    return {"weighted": weighted}


def _build_canary_routers(
    name: str, traefik: TraefikLabels, matches: Iterable[RequestField]
) -> Document:
    """Copy each of the service's routers, to send header and cookie matches to the canary."""
    condition = " || ".join(map(_build_matcher, matches))
    routers: Document = {}
    for router_name, options in traefik.routers.items() if condition else ():
        router, skipped = translate(options, ROUTER_OPTIONS)
        # A skipped option could be an access control, so such a router is not copied.
        can_copy = not skipped and "rule" in router and _NAME.fullmatch(router_name)
        if can_copy and options.get("service") == f"{name}{HTTP_PROVIDER}":
            rule = router["rule"]
            routers[f"{name}.{router_name}"] = router | {
                "rule": f"({rule.strip()}) && ({condition})",
                # Rank the copy just above the original. Avoid 0, which selects the default priority
                # (the rule's length) and could rank the copy above unrelated routers too.
                "priority": (router.get("priority") or len(rule.encode())) + 1 or 1,
                "service": f"{name}.canary",
            }
    return routers


def _build_matcher(field: RequestField) -> str:
    """Return the Traefik rule for a header or cookie. JSON quoting of ASCII is valid in rules."""
    if field.is_cookie:
        value = re.escape(field.value) + r"\s*(;|$)" if field.value else ""
        header, pattern = "Cookie", rf"(^|;)\s*{re.escape(field.name)}={value}"
    else:
        header, pattern = field.name, f"^{re.escape(field.value)}$" if field.value else ".*"
    return f"HeaderRegexp({json.dumps(header)}, {json.dumps(pattern)})"
