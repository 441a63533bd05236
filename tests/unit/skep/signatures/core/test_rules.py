"""The most specific rule applies, however a repository is spelled."""

import pytest

from skep.api.references import parse_normalized
from skep.signatures.core.policy import validate_policy
from skep.signatures.core.rules import compute_fingerprint, find_rule
from tests.support.trust_policies import policy, signer

PATTERNS = [
    "*", "*.example.com/*", "*.eu.example.com/*", "reg.example.com/*", "reg.example.com/shop/*",
    "reg.example.com/shop/web*", "reg.example.com/shop/web", "redis", "acme/*", "[::1]:5000/*",
]  # fmt: skip


def find_pattern(image, patterns=PATTERNS, mirrors=()):
    rules = validate_policy(policy(dict.fromkeys(patterns, "refuse release")))
    return find_rule(rules, parse_normalized(image), mirrors).pattern


@pytest.mark.parametrize("patterns", [PATTERNS, PATTERNS[::-1]])
@pytest.mark.parametrize(
    ("image", "pattern"),
    [
        ("reg.example.com/shop/web:1", "reg.example.com/shop/web"),
        ("reg.example.com/shop/webapp", "reg.example.com/shop/web*"),
        ("reg.example.com/shop/a/b", "reg.example.com/shop/*"),
        ("reg.example.com/shopping", "reg.example.com/*"),
        ("reg.example.com:5000/shop/web", "*.example.com/*"),
        ("a.eu.example.com/x", "*.eu.example.com/*"),
        ("example.com/x", "*"),
        ("notexample.com/x", "*"),
        ("reg.example.com.evil.org/shop/web", "*"),
        ("evil.org/a.example.com/x", "*"),
        ("acme/tool", "docker.io/acme/*"),
    ],
)
def test_most_specific_pattern_wins_in_any_order(patterns, image, pattern):
    assert find_pattern(image, patterns) == pattern


@pytest.mark.parametrize(
    "image",
    [
        "redis:7", "library/redis", "docker.io/redis", "index.docker.io/library/redis",
        "Docker.IO/redis", "registry-1.docker.io/library/redis", "docker.io:443/redis",
    ],
)  # fmt: skip
def test_spellings_of_docker_hub_match_one_rule(image):
    assert find_pattern(image) == "docker.io/library/redis"


@pytest.mark.parametrize("host", ["REG.Example.com", "reg.example.com:443", "reg.example.com:0080"])
def test_case_and_default_ports_match_one_rule(host):
    assert find_pattern(f"{host}/shop/web") == "reg.example.com/shop/web"


def test_spellings_of_an_ipv6_address_and_a_port_match_one_rule():
    assert find_pattern("[0:0::0001]:05000/x") == "[::1]:5000/*"


def test_mirror_gets_the_rule_of_docker_hub_unless_it_has_its_own():
    mirrors = ["https://Mirror.test:443/"]
    image = "mirror.test/library/redis"
    assert find_pattern(image) == "*"
    assert find_pattern(image, mirrors=mirrors) == "docker.io/library/redis"
    assert find_pattern(image, [*PATTERNS, "mirror.test/*"], mirrors) == "mirror.test/*"


def test_repository_without_a_rule_needs_no_signature():
    rule = find_rule(policy({"reg.test/a": "refuse release"}), parse_normalized("reg.test/b"))
    assert (rule.pattern, rule.mode.needs_signature) == ("", False)


def test_earlier_verification_holds_for_the_same_signer_until_it_expires():
    rule = find_rule(policy({"*": "refuse release"}), parse_normalized("redis"))
    fingerprint = compute_fingerprint(signer("release"))
    assert rule.accepts(fingerprint, None, 10)
    assert rule.accepts(fingerprint, 11, 10)
    assert not rule.accepts(fingerprint, 10, 10)
    assert not rule.accepts(compute_fingerprint(signer("other")), None, 10)
