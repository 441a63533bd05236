"""The daily forms of suggested commands."""

from __future__ import annotations

from functools import partial

import pytest

from skep.client.core.hints import HintScope, to_daily_verb
from skep.client.output.hints import format_hints, translate_hints


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("`skep stack rollback shop --to 3`", "`skep rollback --to 3`"),
        ("`skep stack status shop`", "`skep status --stack shop`"),
        ("`skep stack plan -q`", "`skep plan -q`"),
        ("`skep service logs --tail 20 shop_web`", "`skep logs --tail 20 web`"),
        ("`skep service logs --tail 20 k1x7c0t9e3mq`", None),
        ("`skep stack rollback blog`", None),
        ("`skep rollout promote-full shop_web`", None),
        ("its log:\n    | try `skep stack rollback shop`", None),
    ],
)
def test_only_hints_about_the_stack_are_translated(text: str, expected: str | None) -> None:
    with translate_hints(partial(to_daily_verb, scope=HintScope("shop", is_default=True))):
        assert format_hints(text) == (expected or text)
