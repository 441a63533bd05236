"""Format the environment that a stack runs: its name, its addresses and its expiry."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from skep.api.errors import SkepError
from skep.api.types.deploys.stacks import StackStatus
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.output.terminal import print_warning
from skep.client.times import format_time

ENVIRONMENT_HEADINGS: Final = ("ENVIRONMENT", "EXPIRES", "ADDRESSES")
_MAX_ADDRESSES_IN_CELL: Final = 2


def format_environment(stack: StackStatus) -> Iterator[str]:
    """Yield a line for each fact of a stack's environment, if it has one."""
    if environment := stack.Environment:
        yield f"Environment: {environment.Name}"
        yield from (f"Address: {address}" for address in environment.Addresses)
        if environment.ExpiresAt:
            yield f"Expires: {format_time(environment.ExpiresAt)}"


def format_environment_cells(stack: StackStatus) -> tuple[str, str, str]:
    """Return a stack's cells under `ENVIRONMENT_HEADINGS`."""
    if not (environment := stack.Environment):
        return "-", "-", "-"
    addresses = ", ".join(environment.Addresses[:_MAX_ADDRESSES_IN_CELL])
    if omitted := environment.Addresses[_MAX_ADDRESSES_IN_CELL:]:
        addresses += f" and {len(omitted)} more"
    expiry = environment.ExpiresAt and format_time(environment.ExpiresAt)
    return environment.Name, expiry or "-", addresses or "-"


def fetch_deployed_stack(api: ApiClient, stack: str, revision: int) -> StackStatus | None:
    """Return a stack's status after its deploy. An error only warns, since the result stands."""
    try:
        return api.get(api_path("stacks", stack), StackStatus, query={"revision": revision})
    except SkepError as error:
        print_warning(f"cannot read the status of stack {stack}: {error.message}")
        return None
