"""Hide other scopes' services in messages."""

from __future__ import annotations

import re
from typing import Final

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from skep.api.access.rights import Rights

_NAMED_SERVICE: Final = re.compile(r"service '([^']+)'(?: \(\w+\))?")


def hide_service_names(message: str, state: View | Transaction, rights: Rights) -> str:
    """Return an error message that names no service which the user may not list."""

    def hide(match: re.Match[str]) -> str:
        service = state.services.find(name=match[1])
        is_visible = service is None or rights.allows("list", "service", get_owner(service))
        return match[0] if is_visible else "a service of another scope"

    return _NAMED_SERVICE.sub(hide, message)
