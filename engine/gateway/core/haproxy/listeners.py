"""Rules for the swarm's settings of ports 80 and 443: balancers, a default host, a health path."""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.access_log import name_reason
from engine.gateway.core.haproxy.entries import BALANCERS, DEFAULT_HOST_KEY, HOSTS, ROUTES

FIND_PLAN: Final = f"concat(,txn.path,/),map_beg({HOSTS})"
"""The converters that turn a host name into the plan for the request's path."""


def render_balancer_rule() -> str:
    """Return the rule that reads the PROXY protocol, after which `src` is the client's address.

    A balancer must send the header. If it were optional, the clients of a balancer that passes
    their bytes unchanged could send their own.
    """
    return f"tcp-request connection expect-proxy layer4 if {{ src,map_ip({BALANCERS}) -m found }}"


def render_unknown_host_rules() -> str:
    """Return the rules for a host name that no route has, with any path.

    From here on, such a request counts as one for the default host. The requests for other paths of
    a known name stay unanswered, since they carry the cookies of that name's services.
    """
    return rf"""
acl is_known_host var(txn.plan) -m found
acl is_known_host str(host/),concat(,txn.host),map({ROUTES}) -m found
acl is_known_host str(host/),concat(,txn.wildcard),map({ROUTES}) -m found
acl is_health_path str(health),concat(,txn.path),map({ROUTES}) -m found
http-request return status 200 content-type text/plain string "ok\n" \
    hdr cache-control no-store if !is_known_host is_health_path {name_reason("health-check")}
http-request set-var(txn.plan) \
    str({DEFAULT_HOST_KEY}),map({ROUTES}),set-var(txn.host),{FIND_PLAN} unless is_known_host
"""
