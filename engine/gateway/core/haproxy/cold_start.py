"""An HAProxy Lua action that delays a request while its service starts from zero replicas.

HAProxy reruns the action after each poll interval, and when the client sends data or disconnects.
HAProxy 3.0 does not read an HTTP/1 client's connection meanwhile, so it misses that disconnect.
`txn.plan` is the string that encodes the request's route; see `entries.py`. The action stores the
route's serial number in `txn.waited`, which `rules.py` uses to detect a removed route.
"""

from __future__ import annotations

from typing import Final

from skep.api.types.networking.gateway import COLD_START_TIMEOUT_S

FILE: Final = "cold_start.lua"
SOURCE: Final = f"""\
local MIN_POLL_MS = 50
local HALF_BUFFER = 16384

-- HAProxy logs an alert for each action that still waits after its client has left.
local function has_left(request)
    return not request:may_recv() and request:input() < HALF_BUFFER
end

core.register_action("wait_for_task", {{"http-req"}}, function(txn)
    local http, grpc, serial = txn:get_var("txn.plan"):match("~(.-)~.-~.-~(.-)~wait~(%d+)~")
    txn:set_var("txn.waited", serial)
    -- A number or a boolean, as tune.lua.bool-sample-conversion says from HAProxy 3.1 on.
    local stopping = txn.f:stopping()
    if stopping == 1 or stopping == true then
        -- After a reload, only the new worker learns of tasks. It gets requests without a plan.
        txn:unset_var("txn.plan")
    elseif (txn.f:nbsrv(http) == 0 or txn.f:nbsrv(grpc) == 0) and not has_left(txn.req)
        and core.now().sec < txn:get_var("txn.start") // 1000000 + {COLD_START_TIMEOUT_S} then
        -- The more requests wait, the less often each polls.
        act.wake_time(MIN_POLL_MS + txn.f:sc1_conn_cur())
        return act.YIELD
    end
    return act.CONTINUE
end)
"""
