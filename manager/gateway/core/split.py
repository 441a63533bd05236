"""Traffic split of a rollout: by share, by header or cookie, and with sticky sessions."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct

from api.cluster_errors import InvalidSpec
from api.types.gateway import RequestField, Split
from manager.core.label_values import unquote
from manager.core.objects.rollout import Rollout
from manager.core.rollout.machine import is_kept_for_inspection, needs_smoke_test
from manager.gateway.core.labels import label_error

HEADER: Final = "skep.rollout.header"
COOKIE: Final = "skep.rollout.cookie"
STICKY: Final = "skep.rollout.sticky"
LABELS: Final = (HEADER, COOKIE, STICKY)

_OWN_COOKIE: Final = RequestField(name="skep-rollout", is_cookie=True)
_NAME: Final = r"[A-Za-z0-9_.-]{1,100}"
_MATCH = re.compile(rf"({_NAME})(?: *+[:=] *+([ -~]{{1,200}}))?")
_STICKY = re.compile(rf"(cookie|header) *+[:=] *+({_NAME})", re.IGNORECASE)
_ON: Final = frozenset({"true", "on", "yes", "1", "cookie"})
_OFF: Final = frozenset({"false", "off", "no", "0"})


class Audience(Struct, frozen=True, kw_only=True):
    """The settings from the labels; fields as in `Split`."""

    matches: tuple[RequestField, ...] = ()
    sticky: RequestField | None = None


def parse_audience(labels: Mapping[str, str]) -> Audience:
    """Return the settings in a service's labels. Errors: InvalidSpec, naming the label."""
    return Audience(
        matches=tuple(
            _parse_match(name, labels[name]) for name in (HEADER, COOKIE) if name in labels
        ),
        sticky=_parse_sticky(unquote(labels.get(STICKY, "off"))),
    )


def period_of(rollout: Rollout) -> str:
    """Return the name under which nodes count requests: a new one for each share and attempt."""
    return f"{rollout.canary}-{rollout.share}-{rollout.attempt_started_ns:x}"


def is_period_of(rollout: Rollout, period: str) -> bool:
    """Return whether a period belongs to this rollout, and not to another one of its service."""
    return period.startswith(f"{rollout.canary}-")


def is_sticky(labels: Mapping[str, str]) -> bool:
    """Return whether a service's labels keep each user on one side."""
    return unquote(labels.get(STICKY, "off")).lower() not in _OFF


def split_of(rollout: Rollout, labels: Mapping[str, str], canaries: Collection[str]) -> Split:
    """Return the split of a rollout in progress; `canaries` are its new targets."""
    try:
        audience = parse_audience(labels)
    except InvalidSpec:  # an older release stored the labels without reading them
        audience = Audience()
    # No request is routed to a version that has failed, or has not passed its smoke test.
    is_closed = is_kept_for_inspection(rollout) or needs_smoke_test(rollout)
    return Split(
        period=period_of(rollout),
        share=rollout.share,
        canaries=tuple(sorted(canaries)),
        matches=() if is_closed else audience.matches,
        sticky=audience.sticky,
        sets_sticky_cookie=audience.sticky == _OWN_COOKIE,
        salt=f"{rollout.id[:8]}{rollout.canary}",
    )


def _parse_match(label: str, text: str) -> RequestField:
    match = _MATCH.fullmatch(unquote(text))
    if match is None:
        raise label_error(
            label,
            f"{text[:300]!r} is not NAME or NAME=VALUE: the value may have 200 characters of "
            "ASCII, on one line",
        )
    name, value = match[1], match[2] or ""
    if label == COOKIE and re.search(r'[ ;,"\\]', value):
        raise label_error(label, f"{value!r} cannot be the value of a cookie")
    return RequestField(name=name, value=value, is_cookie=label == COOKIE)


def _parse_sticky(text: str) -> RequestField | None:
    if text.lower() in _OFF:
        return None
    if text.lower() in _ON:
        return _OWN_COOKIE
    match = _STICKY.fullmatch(text)
    if match is None:
        raise label_error(STICKY, f"expected true, cookie:NAME or header:NAME, not {text[:300]!r}")
    return RequestField(name=match[2], is_cookie=match[1].lower() == "cookie")
