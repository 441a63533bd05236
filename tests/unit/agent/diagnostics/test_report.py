"""A part that fails, hangs or is too large hides no other."""

import asyncio

from agent.diagnostics.report import gather_parts


async def test_each_gap_has_its_reason():
    async def read(value):
        return value if value else 1 / value

    sources = {"good": read(1), "bug": read(0), "long": read(["abc"] * 9)}

    parts, missing = await gather_parts(sources | {"hung": asyncio.Event().wait()}, 10, 0.01)

    assert parts == {"good": 1, "long": ["abc", "abc"]}
    assert missing == {
        "bug": "internal error: ZeroDivisionError: division by zero",
        "long": "it has only the first 2 of 9 entries",
        "hung": "it was not read within 0.01 s",
    }
