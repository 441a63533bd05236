"""The labels of a rollout: checks in PromQL, steps and durations."""

from __future__ import annotations

from collections.abc import Mapping

from bench.fuzz.target import Shape, Target
from manager.rollouts.core.policy import (
    MAX_CHECKS,
    MAX_CHECKS_LENGTH,
    MAX_LABEL_LENGTH,
    parse_rollout_policy,
    validate_labels,
)
from manager.state.core.storable import SPEC_LIMIT_BYTES
from skep.api.labels.table.rollouts import ROLLOUTS
from skep.api.types.services import ServiceSpec

_CHECK_SHAPES = (
    Shape(unit=b"x+", suffix=b"x<1"),
    Shape(unit=b"-", suffix=b"x<1"),
    Shape(unit=b"(", middle=b"x", closing=b")", suffix=b"<1"),
    Shape(b"x{", b'a="b",', suffix=b"}" + b"+x" * 48 + b"<1"),
    Shape(b"x{", b'a=~"\\\\w{100}",', suffix=b"}<1"),
    Shape(b"x{", b'a="b" or ', suffix=b'a="b"}<1'),
    Shape(b"sum by(", b"a,", suffix=b")(x)" + b"+x" * 46 + b"<1"),
    Shape(b'label_join(x,"a","b"', b',""', suffix=b")" + b"+x" * 47 + b"<1"),
    Shape(b'x{a=~"', b"[", suffix=b'"}<1'),
    Shape(b'x{a=~"', b"\\\\\\\\", suffix=b'"}<1'),
    Shape(b"x[", b"1s", suffix=b"]<1"),
    Shape(b"x<1", b"#\n"),
    Shape(unit=b"x ", suffix=b"<1"),
)
_CHECK_WORDS = (
    *b"""x 1 1e300 NaN 5m ( ) [ ] { } < == =~ " ' ` \\ # , : @ + - ^ sum( rate( by(a) a="b"
    """.split(),
    *(b" ", b"\n", b" or ", b" bool ", b" offset ", b" on(a) ", b" group_left "),
)
_STEP_SHAPES = (
    Shape(unit=b"1,"),
    Shape(b"1:", b"1s"),
    Shape(b"1:", b"9", suffix=b"h"),
    Shape(b"1", b" ", suffix=b"x"),
)


def _read(labels: Mapping[str, str]) -> None:
    options = {"strategy": "canary", "prometheus": "http://metrics", **labels}
    prefixed = {ROLLOUTS.prefix + key: text for key, text in options.items()}
    spec = ServiceSpec(Name="a", Labels=prefixed)
    validate_labels(spec.Labels, {})
    parse_rollout_policy(spec)


def _read_checks(data: bytes) -> None:
    text = data.decode(errors="replace")
    count = min(MAX_CHECKS, MAX_CHECKS_LENGTH // max(len(text), 1))
    _read({f"check.{number}": text for number in range(count)})


TARGETS = (
    Target(
        name="rollout-check",
        run=lambda data: _read({"check.a": data.decode(errors="replace")}),
        limit_bytes=SPEC_LIMIT_BYTES,
        shapes=_CHECK_SHAPES,
        words=_CHECK_WORDS,
    ),
    Target(
        name="rollout-checks",
        run=_read_checks,
        limit_bytes=MAX_LABEL_LENGTH,
        shapes=_CHECK_SHAPES,
        words=_CHECK_WORDS,
    ),
    Target(
        name="rollout-steps",
        run=lambda data: _read({"steps": data.decode(errors="replace")}),
        limit_bytes=SPEC_LIMIT_BYTES,
        shapes=_STEP_SHAPES,
        words=(*b"0 1 100 : , % . s min h d pause \" '".split(), b" "),
    ),
)
