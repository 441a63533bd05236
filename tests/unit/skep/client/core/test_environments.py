"""Any branch's name gives valid names, which no other branch has."""

import re

from hypothesis import example, given
from hypothesis import strategies as st

from skep.api.labels.table.http import HTTP_HOST
from skep.api.stack_patterns import matches_stack
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import Dialect, Location, Report
from skep.client.compose.core.values import Section
from skep.client.core.environments import Environment, Environments, derive_slug

BRANCHES = st.one_of(
    st.text(st.characters(exclude_characters="*"), min_size=1, max_size=300),
    st.text("aA-/_.0", min_size=1, max_size=40),
)
PREFIXES = st.sampled_from(["pr-", "Feature/", "p" * 21 + "-"])


def resolve(branch, prefix="pr-", stack="shop-pr-*"):
    key = f"{prefix}*"
    pattern = Environment(
        key=key, name=key, slug=derive_slug(key), stack=stack, stack_pattern=stack
    )
    return Environments("compose.yaml", (pattern,)).find(prefix + branch)


def test_slugs_never_change_because_stacks_keep_them():
    assert [resolve(branch).slug for branch in ("12", "fix-a", "Fix/A", "été", "修正")] == [
        "pr-12",
        "pr-fix-a",
        "pr-fix-a-d2a53e439e",
        "pr-ete-85c400567a",
        "pr-7b8ddc2a3b",
    ]


@given(BRANCHES, PREFIXES, st.integers(1, 40), st.integers(1, 70))
@example("${HOME}`id`'\"{{.Node.ID}}\udcff", "pr-", 4, 3)
def test_branch_gives_valid_stack_service_and_host_names(branch, prefix, stack_length, key_length):
    environment = resolve(branch, prefix, "s" * stack_length + "-*")
    report = Report(Dialect.COMPOSE, has_new_defaults=True)
    namespace = Namespace(environment.stack, Section(Location("")), report)

    service = namespace.qualify_service("w" * key_length)

    assert re.fullmatch("[a-z0-9]+(-[a-z0-9]+)*", environment.slug)
    assert HTTP_HOST.accepts(f"{'a' * 30}-{environment.slug}.example.com")
    assert matches_stack(environment.stack_pattern, environment.stack)
    assert service.startswith(f"{environment.stack}_")
    assert len(service) <= 63
    assert environment.display_name.isprintable()
    assert len(environment.display_name) <= 255


@given(BRANCHES, BRANCHES, PREFIXES)
@example("Fix/A", "fix-a", "pr-")
@example("a" * 99, "a" * 100, "pr-")
def test_branches_share_no_stack_even_if_one_is_named_as_the_others_slug(first, second, prefix):
    imitation = resolve(first, prefix).stack.removeprefix("shop-pr-")
    branches = {first, second, imitation, first.swapcase()}

    assert len({resolve(branch, prefix).stack.lower() for branch in branches}) == len(branches)
    assert len({resolve(branch, prefix).slug for branch in branches}) == len(branches)
