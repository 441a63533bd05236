"""An invalid policy is refused with advice, and a valid one is normalized."""

import pytest
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.types.distribution.trust import TrustPolicy, TrustRule
from skep.signatures.core.policy import MAX_PATTERNS, validate_policy
from tests.support.trust_policies import policy, signer


@pytest.mark.parametrize(
    ("pattern", "normalized"),
    [
        ("docker.io/*", "docker.io/*"),
        ("index.docker.io/*", "docker.io/*"),
        ("library/*", "docker.io/library/*"),
        ("ngin*", "docker.io/library/ngin*"),
        ("localhost:5000/*", "localhost:5000/*"),
        ("registry:5000/*", "registry:5000/*"),
        ("Reg.Test:443/team/app-*", "reg.test/team/app-*"),
        ("*.Example.com/*", "*.example.com/*"),
    ],
)
def test_patterns_are_normalized_once(pattern, normalized):
    validated = validate_policy(policy({pattern: "allow"}))
    assert validated.Rules[0].Repositories == [normalized]
    assert validate_policy(validated) == validated


@pytest.mark.parametrize(
    ("rules", "advice"),
    [
        ({}, "no rules"),
        ({"reg.test": "allow"}, r"write reg.test/\*"),
        ({"registry:5000": "allow"}, r"write registry:5000/\*"),
        ({"reg.test/shop/": "allow"}, r"write reg.test/shop/\*"),
        ({"reg.test/Shop/*": "allow"}, "pattern: write HOST/PATH"),
        ({"reg.test*": "allow"}, r"write reg.test/\*"),
        ({"reg.test/app:1": "allow"}, "leave out the tag"),
        ({"reg.test/app:*": "allow"}, "leave out the tag"),
        ({"https://reg.test/app": "allow"}, "leave out the scheme"),
        ({"reg.test/*/app": "allow"}, "may only end"),
        ({"reg.test/**": "allow"}, "may only end"),
        ({"*.test/app": "allow"}, "without a port or a path"),
        ({"reg.test/App": "allow"}, "lowercase"),
        ({"": "allow"}, "not a repository"),
        ({"redis": "allow", "docker.io/redis": "warn a"}, "library/redis is listed twice"),
        ({"redis": "refuse"}, "has no signers"),
        ({"redis": "allow a"}, "verifies nothing"),
        ({"redis": "warn a\x1b"}, r"'a\\x1b' is not a signer's name"),
        ({f"r{n}": "allow" for n in range(MAX_PATTERNS + 1)}, "more than 500"),
    ],
)
def test_invalid_rules_are_refused_with_advice(rules, advice):
    with pytest.raises(InvalidArgument, match=advice):
        validate_policy(policy(rules))


def test_undefined_signer_is_refused():
    with pytest.raises(InvalidArgument, match="'ci', which is not defined"):
        validate_policy(TrustPolicy(Rules=[TrustRule(Repositories=["*"], Signers=["ci"])]))


def test_signers_with_one_name_are_refused():
    with pytest.raises(InvalidArgument, match="two signers have the name a"):
        validate_policy(replace(policy({"*": "warn a"}), Signers=[signer("a"), signer("a")]))
