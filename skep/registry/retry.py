"""Retry registry requests after temporary failures."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, TypeVar

import structlog

from skep.api.errors import SkepError
from skep.registry.core.errors import RegistryBusy
from skep.registry.core.retry import parse_retry_after, retry_delay_s

if TYPE_CHECKING:
    import aiohttp

log = structlog.get_logger(__name__)

Result = TypeVar("Result")


async def with_retries(
    request: Callable[[], Awaitable[Result]],
    attempts: int,
    is_temporary: Callable[[SkepError], bool],
) -> Result:
    """Return the result of the first attempt that succeeds, or raise the last error."""
    attempt = 0
    while True:
        try:
            return await request()
        except SkepError as error:
            attempt += 1
            delay_s = retry_delay_s(error, attempt)
            if attempt >= attempts or delay_s is None or not is_temporary(error):
                raise
            log.info("registry.retry", attempt=attempt, delay_s=delay_s, error=error.message)
        await asyncio.sleep(delay_s)


def with_retry_after(error: SkepError, response: aiohttp.ClientResponse) -> SkepError:
    """Copy the delay of the response's Retry-After header to the error, and return the error."""
    if isinstance(error, RegistryBusy):
        header = response.headers.get("Retry-After", "")
        error.retry_after_s = parse_retry_after(header, time.time())
    return error
