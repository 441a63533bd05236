"""Rules that keep a user on one task, by a cookie that holds a hash of the task's id.

Every node derives the same value, so the user may reach any node. The cookie only selects among the
servers of the backend that the other rules chose. If its task is gone or down, HAProxy balances
the request as usual, and the response replaces the cookie.
"""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.entries import ROUTES, SAMPLE_RANGE, TASK_COOKIE, TOKEN_BYTES

_STICKY: Final = "var(txn.plan),field(8,~)"
_IS_STICKY: Final = f"{{ var(txn.plan) -m reg ~{TASK_COOKIE} }}"  # faster than finding the field
# HAProxy cannot fetch a cookie whose name is in a variable, so the name precedes the headers.
_FIND_TOKEN: Final = rf"(?s)^([^.]++)\.([0-9]++)(?:.*?[ ;]\1=([0-9A-F]{{{2 * TOKEN_BYTES}}}))?.*"


def render_task_cookie_rules() -> str:
    """Return the rules that read the cookie into `txn.task`, and set it if it names another task.

    `txn.task` is the task's entry in the routes map; backends read their server from it.
    """
    return rf"""
http-request set-var-fmt(txn.sticky) '%[{_STICKY}] %[req.hdrs]' if {_IS_STICKY}
http-request set-var(txn.task_id) \
    'var(txn.sticky),regsub("{_FIND_TOKEN}","task/\2/\3"),map({ROUTES}),set-var(txn.task),\
    field(1,|)' if {{ var(txn.sticky) -m found }}
http-after-response add-header set-cookie \
    '%[var(txn.sticky),field(1,.)]=%[srv_name,field(1,:),sha2,bytes(0,{TOKEN_BYTES}),hex]; \
    Path=/; HttpOnly; SameSite=Lax' \
    if {{ var(txn.sticky) -m found }} {{ srv_name -m sub : }} \
    !{{ srv_name,field(1,:),strcmp(txn.task_id) eq 0 }}
"""


def render_task_side_rule() -> str:
    """Return the rule that keeps a user on the task's side, while both sides get requests."""
    return rf"""
http-request set-var(txn.limit,ifnotempty) var(txn.task),field(2,|),set-var(txn.follows) \
    if {{ var(txn.task) -m found }} {{ var(txn.limit) -m int 1:{SAMPLE_RANGE - 1} }}
"""
