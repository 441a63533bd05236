"""A local name or an id never gets an image a more lenient rule than its origin."""

import pytest

from engine.trust.core.local_rules import ImageNames, list_sources, select_rule
from skep.api.references import parse_normalized
from tests.support.trust_policies import policy

AT = "@sha256:" + "a" * 64
RULES = {
    "reg.test/app": "refuse release",
    "reg.test/vendor": "refuse vendor",
    "reg.test/beta": "warn release",
    "reg.test/tools": "allow",
    "dev.test/*": "allow-local",
}
STRICT = {**RULES, "*": "refuse release"}


def names(requested, *local):
    local_names = tuple(map(parse_normalized, [*local, *filter(None, [requested])]))
    return ImageNames(requested and parse_normalized(requested), local_names)


@pytest.mark.parametrize(
    ("rules", "requested", "local", "pattern"),
    [
        (RULES, "reg.test/app:1", [], "reg.test/app"),
        (RULES, "reg.test/app:1", [f"reg.test/tools{AT}"], "reg.test/app"),
        (RULES, "mine:1", [], ""),
        (RULES, "mine:1", [f"reg.test/app{AT}"], "reg.test/app"),
        (RULES, "reg.test/tools:1", [f"reg.test/app{AT}"], "reg.test/app"),
        (RULES, "reg.test/beta:1", [f"reg.test/app{AT}"], "reg.test/app"),
        (RULES, "reg.test/beta:1", [], "reg.test/beta"),
        (RULES, None, [f"reg.test/app{AT}", "mine:1"], "reg.test/app"),
        (RULES, None, ["reg.test/app:1"], "reg.test/app"),
        (RULES, None, [], ""),
        (STRICT, None, [], "*"),
        (STRICT, "reg.test/tools:1", [], "*"),
        (STRICT, "reg.test/beta:1", [], "*"),
        (STRICT, "reg.test/tools:1", [f"reg.test/tools{AT}"], "reg.test/tools"),
        (
            STRICT,
            "reg.test/tools:1",
            [f"reg.test/tools{AT}", f"reg.test/app{AT}"],
            "reg.test/tools",
        ),
        (STRICT, None, [f"reg.test/tools{AT}"], "reg.test/tools"),
        (STRICT, "dev.test/mine:1", [], "dev.test/*"),
    ],
)
def test_rule_follows_the_origin_of_an_image(rules, requested, local, pattern):
    assert select_rule(policy(rules), names(requested, *local), ()).pattern == pattern


def test_id_needs_a_signature_for_any_one_of_its_repositories():
    rule = select_rule(policy(STRICT), names(None, f"reg.test/app{AT}", f"reg.test/vendor{AT}"), ())
    assert {signer.Name for signer in rule.signers} == {"release", "vendor"}


@pytest.mark.parametrize(
    ("requested", "local", "sources"),
    [
        (f"b.test/x{AT}", [f"a.test/x{AT}"], [f"b.test/x{AT}"]),
        ("b.test/x:1", [f"a.test/x{AT}", f"b.test/x{AT}"], [f"b.test/x{AT}", f"a.test/x{AT}"]),
        ("b.test/x:1", [], ["b.test/x:1"]),
        (None, ["b.test/x:1"], ["b.test/x:1"]),
        ("built-here:1", [], []),
    ],
)
def test_signatures_are_looked_up_by_digest_first(requested, local, sources):
    assert [*map(str, list_sources(names(requested, *local)))] == sources
