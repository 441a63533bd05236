"""A cookie keeps each user on one task."""

from __future__ import annotations

from collections import Counter

from skep.api.types.networking.gateway import RequestField, Split
from tests.integration.node.gateway.harness import GatewayHarness


class User:
    """A client with cookies."""

    def __init__(self, harness: GatewayHarness) -> None:
        self.harness = harness
        self.cookies = {"other": "1"}
        self.cookies_set = 0

    async def visit(self, count: int = 6, key: str = "web", method: str = "GET") -> set[str]:
        """Return the tasks that answer some requests."""
        tasks = set()
        for _ in range(count):
            cookie = "; ".join(map("=".join, self.cookies.items()))
            async with self.harness.client.request(
                method, self.harness.url(key=key), headers={"Cookie": cookie}
            ) as response:
                tasks.add(await response.text())
                self.cookies |= {name: morsel.value for name, morsel in response.cookies.items()}
                self.cookies_set += len(response.cookies)
        return tasks


async def test_users_stay_on_their_tasks_until_these_stop(harness: GatewayHarness) -> None:
    await harness.serve("a", "b", is_sticky=True, repeats_requests=True)
    await harness.serve("c", "new", service="api", is_sticky=True)
    first, second = User(harness), User(harness)
    assert (await first.visit(), await second.visit()) == ({"a"}, {"b"})
    assert len(await first.visit(key="api")) == 1

    await harness.serve("a", "b", "c", is_sticky=True, repeats_requests=True)
    assert (await first.visit(method="POST"), await second.visit()) == ({"a"}, {"b"})
    assert (first.cookies_set, second.cookies_set) == (2, 1)

    await harness.serve("b", "c", is_sticky=True)
    assert await first.visit() in ({"b"}, {"c"})
    await harness.serve("b", "c")
    assert await second.visit() == {"b", "c"}


async def test_cookie_of_a_dead_task_or_of_nonsense_is_replaced(harness: GatewayHarness) -> None:
    await harness.serve("a", is_sticky=True)
    user = User(harness)
    await user.visit(1)
    route = harness.route("a", "b", "c", is_sticky=True)
    route.tasks["a"] = harness.address_of("dead")
    await harness.proxy.apply({"web": route})

    assert await user.visit(method="POST") in ({"b"}, {"c"})
    for value in ("", "0" * 16, "a|0|b/../x", "%[src]" * 2000):
        user.cookies = dict.fromkeys(user.cookies, value)
        assert await user.visit() in ({"b"}, {"c"})


async def test_share_applies_to_new_users_and_a_side_without_a_share_loses_its_users(
    harness: GatewayHarness,
) -> None:
    async def shift(share: int) -> None:
        split = Split(period="p", share=share, canaries=("c", "new"))
        await harness.serve("a", "b", "c", "new", is_sticky=True, split=split)

    async def count_canary_users() -> int:
        visits = [await user.visit(3) for user in users]
        assert Counter(map(len, visits)) == {1: len(users)}
        return sum(tasks <= {"c", "new"} for tasks in visits)

    users = [User(harness) for _ in range(40)]
    await shift(25)
    first_count = await count_canary_users()
    assert 7 <= first_count <= 13

    for share, count in ((90, first_count), (1, first_count), (0, 0), (100, 40)):
        await shift(share)
        assert await count_canary_users() == count


async def test_rollouts_own_cookie_chooses_the_side(harness: GatewayHarness) -> None:
    await harness.serve("a", "b", is_sticky=True)
    users = [User(harness) for _ in range(20)]
    before = [await user.visit(1) for user in users]
    sticky = RequestField(name="skep-rollout", is_cookie=True)
    split = Split(period="p", share=50, canaries=("new",), sticky=sticky, sets_sticky_cookie=True)

    await harness.serve("a", "b", "new", is_sticky=True, split=split)

    after = [await user.visit(3) for user in users]
    assert 8 <= after.count({"new"}) <= 12
    assert all(new in (old, {"new"}) for old, new in zip(before, after, strict=True))
