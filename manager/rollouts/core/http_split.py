"""Split a rollout's traffic between the canary and the stable tasks.

Requests are routed by canary weight (`share`, a percentage), or by a matching header or cookie.
Sticky sessions keep each user on the same version.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct

from manager.rollouts.core.machine import needs_smoke_test
from manager.state.objects.rollout import Rollout
from manager.state.queries.rollouts import is_kept_for_inspection
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import label_error, unquote
from skep.api.types.gateway import RequestField, Split

HEADER: Final = "skep.rollout.header"
COOKIE: Final = "skep.rollout.cookie"
STICKY: Final = "skep.rollout.sticky"
LABELS: Final = (HEADER, COOKIE, STICKY)

_DEFAULT_STICKY_COOKIE: Final = RequestField(name="skep-rollout", is_cookie=True)
_NAME: Final = r"[A-Za-z0-9_.-]{1,100}"
_MATCH = re.compile(rf"({_NAME})(?: *+[:=] *+([ -~]{{1,200}}))?")
_STICKY = re.compile(rf"(cookie|header) *+[:=] *+({_NAME})", re.IGNORECASE)
_STICKY_ON_VALUES: Final = frozenset({"true", "on", "yes", "1", "cookie"})
_STICKY_OFF_VALUES: Final = frozenset({"false", "off", "no", "0"})


class SplitRules(Struct, frozen=True, kw_only=True):
    """The parsed header, cookie and sticky labels. `Split` documents the fields."""

    matches: tuple[RequestField, ...] = ()
    sticky: RequestField | None = None


def parse_split_rules(labels: Mapping[str, str]) -> SplitRules:
    """Parse the header, cookie and sticky labels. Errors: InvalidSpec, naming the label."""
    return SplitRules(
        matches=tuple(
            _parse_match(name, labels[name]) for name in (HEADER, COOKIE) if name in labels
        ),
        sticky=_parse_sticky(unquote(labels.get(STICKY, "off"))),
    )


def current_period(rollout: Rollout) -> str:
    """Return the current period: the key under which the nodes count the rollout's requests.

    A new period starts whenever the canary weight changes or the rollout is resumed.
    """
    return f"{rollout.canary}-{rollout.share}-{rollout.attempt_started_ns:x}"


def is_period_of(rollout: Rollout, period: str) -> bool:
    """Return whether a period belongs to this rollout, rather than to an earlier one."""
    return period.startswith(f"{rollout.canary}-")


def is_sticky(labels: Mapping[str, str]) -> bool:
    """Return whether sticky sessions are on, which pin each user to the canary or stable side."""
    return unquote(labels.get(STICKY, "off")).lower() not in _STICKY_OFF_VALUES


def build_split(rollout: Rollout, labels: Mapping[str, str], canaries: Collection[str]) -> Split:
    """Return the traffic split of an active rollout; `canaries` are the canary task ids."""
    try:
        rules = parse_split_rules(labels)
    except InvalidSpec:  # older releases did not validate the labels
        rules = SplitRules()
    # No request is routed to a version that has failed, or has not passed its smoke test.
    is_matching_disabled = is_kept_for_inspection(rollout) or needs_smoke_test(rollout)
    return Split(
        period=current_period(rollout),
        share=rollout.share,
        canaries=tuple(sorted(canaries)),
        matches=() if is_matching_disabled else rules.matches,
        sticky=rules.sticky,
        sets_sticky_cookie=rules.sticky == _DEFAULT_STICKY_COOKIE,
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
    if text.lower() in _STICKY_OFF_VALUES:
        return None
    if text.lower() in _STICKY_ON_VALUES:
        return _DEFAULT_STICKY_COOKIE
    match = _STICKY.fullmatch(text)
    if match is None:
        raise label_error(STICKY, f"expected true, cookie:NAME or header:NAME, not {text[:300]!r}")
    return RequestField(name=match[2], is_cookie=match[1].lower() == "cookie")
