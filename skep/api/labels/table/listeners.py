"""The swarm's labels for the gateway's ports 80 and 443."""

from __future__ import annotations

from typing import Final

from skep.api.labels.row import Label, LabelScope, Topic
from skep.api.labels.table.http import HTTP_HOST, HTTP_TRUSTED_PROXIES
from skep.api.labels.value_types import MAX_PORT, ValueType, integer, match, sequence
from skep.api.types.networking.gateway import HTTPS_PORT

LISTENERS: Final = Topic(
    "gateway settings", "reference/proxies.md#a-load-balancer-in-front", "skep.gateway."
)

_MAX_LENGTH: Final = 4096


def _parse_balancers(text: str) -> tuple[str, ...]:
    subnets = HTTP_TRUSTED_PROXIES.type.parse(text)
    for subnet in subnets:
        if subnet.endswith("/0"):
            raise ValueError(
                f"with {subnet}, any client could choose its address: list the balancers"
            )
    return subnets


def _parse_default_host(text: str) -> str:
    rule, *others = HTTP_HOST.type.parse(text)
    if others or rule.path or rule.port or rule.name.startswith("*"):
        raise ValueError
    return rule.name


def _parse_health_path(text: str) -> str:
    return match(r"(?:/(?!\.\.?(?:/|$))[A-Za-z0-9._~-]+)+|/", text)[0]


# An empty value counts as no label, because `skep cluster label` cannot remove labels.
GATEWAY_PROXY_PROTOCOL: Final = Label(
    name="skep.gateway.proxy-protocol",
    type=sequence(HTTP_TRUSTED_PROXIES.type.hint, _parse_balancers),
    topic=LISTENERS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    max_length=_MAX_LENGTH,
    may_be_empty=True,
    is_public=True,
    help="The load balancers that must use the PROXY protocol on ports 80 and 443.",
)
GATEWAY_DEFAULT_HOST: Final = Label(
    name="skep.gateway.default-host",
    type=ValueType("text", "one host name, without a wildcard or path", _parse_default_host, ""),
    topic=LISTENERS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    max_length=_MAX_LENGTH,
    may_be_empty=True,
    is_public=True,
    help="The host name whose services and certificate also serve all unknown names.",
)
GATEWAY_HEALTH_PATH: Final = Label(
    name="skep.gateway.health-path",
    type=ValueType("text", "a path such as /healthz", _parse_health_path, ""),
    topic=LISTENERS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    max_length=200,
    may_be_empty=True,
    is_public=True,
    help="The path at which each gateway answers 200, for names and addresses that no service has.",
)
GATEWAY_HTTPS_PORT: Final = Label(
    name="skep.gateway.https-port",
    type=integer(1, MAX_PORT, f"a port from 1 to {MAX_PORT}"),
    topic=LISTENERS,
    since="0.4.0",
    scopes=(LabelScope.SWARM,),
    default=str(HTTPS_PORT),
    may_be_empty=True,
    help="The target port of HTTPS redirects, if a load balancer or router forwards "
    "another port to 443.",
)
