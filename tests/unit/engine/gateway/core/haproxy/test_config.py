"""Slot files: a route's text is either rejected or cannot inject configuration."""

from __future__ import annotations

import re

from hypothesis import given
from hypothesis import strategies as st

from engine.gateway.core.haproxy.backends import RETRYABLE_SETTINGS, render_sticky_rule
from engine.gateway.core.haproxy.config import parse_slot_file, render_slot_file
from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.core.haproxy.validation import check_route
from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import (
    HostRule,
    HttpRoute,
    ListenerSettings,
    RequestField,
    Split,
)

GOOD = {
    "key": "key",
    "service": "web",
    "task": "task",
    "address": "10.0.0.1",
    "own address": "fe80::1",
    "subnet": "fe80::",
    "host": "shop.test",
    "path": "/api",
    "balancer": "10.0.0.0/8",
    "health path": "/healthz",
    "thumbprint": "print",
    "period": "p",
    "salt": "salt",
    "name": "name",
    "value": "value",
}
_ENTRY = re.compile(r"#\w+\.map [\w.:/*~@+=%-]+ [\w.:/~|%-]+", re.ASCII)
_SYNTAX = re.compile(r"backend [\w.]+|filter lua\.trailers|server [\w.:-]+ [\w.:@ -]+", re.ASCII)


def slot_of(texts: dict[str, str]) -> RouteSlot:
    field = RequestField(name=texts["name"], value=texts["value"])
    split = Split(
        period=texts["period"],
        share=5,
        canaries=(texts["task"],),
        matches=(field,),
        sticky=field,
        salt=texts["salt"],
    )
    http = HttpRoute(
        port=80,
        split=split,
        hosts=(HostRule(name=texts["host"], path=texts["path"]),),
        acme_thumbprint=texts["thumbprint"],
        trusted_proxies=(texts["subnet"],),
        is_sticky=True,
        listener=ListenerSettings(
            balancers=(texts["balancer"],),
            default_host=texts["host"],
            health_path=texts["health path"],
        ),
    )
    route = ProxyRoute(
        service_id=texts["service"],
        http=http,
        tasks={texts["task"]: texts["address"]},
        addresses=(texts["own address"],),
    )
    return RouteSlot(number=0, serial=1, key=texts["key"], route=route)


@given(st.text("\n\r\t\0 ;#'\"\\$%|~<,/aé", min_size=1, max_size=3))
def test_route_text_is_rejected_or_cannot_inject_configuration(suffix: str) -> None:
    check_route(slot_of(GOOD).route)
    for name, text in GOOD.items():
        slot = slot_of(GOOD | {name: text + suffix})
        try:
            check_route(slot.route)
        except ValueError:
            continue

        lines = set(render_slot_file(slot).splitlines()[1:])
        lines -= {*RETRYABLE_SETTINGS, *map(render_sticky_rule, ("stable", "grpc"))}

        assert [x for x in lines if not _ENTRY.fullmatch(x) and not _SYNTAX.fullmatch(x)] == []
        assert parse_slot_file(render_slot_file(slot)) == slot
