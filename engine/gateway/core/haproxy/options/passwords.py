"""Lua functions for HTTP basic authentication. The daemon checks the passwords, one at a time.

A password hash is slow on purpose, so the last right and the last wrong password of each user are
remembered, as digests. Other passwords wait in a queue, which has one place for each client of each
service. Services take turns, and so do the clients of one service.

For each check, a Lua task connects to `SOCKET` and sends the line `HASH PASSWORD`, both in hex. The
daemon answers with the line `right` or `wrong`. Anything else is no verdict, and admits nobody.
"""

from __future__ import annotations

from typing import Final

SOCKET: Final = "passwords.sock"
"""The daemon's socket in HAProxy's chroot, where only the daemon can create files."""

SOURCE: Final = rf"""
local MAX_AUTHORIZATION_BYTES = 1024
local CHECK_TIMEOUT_S = 10
local RETRY_MS = 200
local IDLE_POLL_MS = 10
local MAX_IDLE_US = 10000000
local MAX_SILENCE_US = 5000000
-- Nothing reports that a client has left or a task has failed, so both renew a lease.
local CHECK_LEASE_US = 2000000
local TASK_LEASE_US = 15000000
local queue, task_until_us, last_verdict_us = {{}}, 0, 0

local function is_daemon_answering()
    return now_us() < last_verdict_us + MAX_SILENCE_US
end

local function ask_daemon(check)
    -- Some releases crash on a socket that has no address yet. Yield now, so that HAProxy does not
    -- interrupt this function before `connect`.
    core.yield()
    local socket = core.tcp()
    socket:settimeout(CHECK_TIMEOUT_S)
    local is_sent = socket:connect("unix@/{SOCKET}") and socket:send(check.line)
    local verdict = is_sent and socket:receive("*l")
    socket:close()
    return verdict
end

-- The service whose last turn is longest ago comes first, and among its clients the same holds.
local function comes_before(check, other)
    if check.service ~= other.service then
        return get_time(check.service) < get_time(other.service)
    end
    return get_time(check.client) < get_time(other.client)
end

local function choose_check()
    local chosen, abandoned, now = nil, {{}}, now_us()
    for client, check in pairs(queue) do
        if check.until_us < now then
            abandoned[#abandoned + 1] = client
        elseif not chosen or comes_before(check, chosen) then
            chosen = check
        end
    end
    -- Not in the loop: actions may interrupt it and add keys, and `pairs` would lose its place.
    for _, client in ipairs(abandoned) do queue[client] = nil end
    return chosen
end

local function run_check(check)
    local verdict = ask_daemon(check)
    set_time(check.service, now_us())
    set_time(check.client, now_us())
    if verdict ~= "right" and verdict ~= "wrong" then return core.msleep(RETRY_MS) end
    check.verdict, check.account[verdict] = verdict, check.digest
    queue[check.client], last_verdict_us = nil, now_us()
end

-- The task outlasts short pauses, because its end may cost a full garbage collection.
local function run_checks()
    local busy_us = now_us()
    while now_us() < busy_us + MAX_IDLE_US do
        task_until_us = now_us() + TASK_LEASE_US
        local check = choose_check()
        if check then
            run_check(check)
            busy_us = now_us()
        else
            core.msleep(IDLE_POLL_MS)
        end
    end
    task_until_us = 0
end

-- Returns the check of this password, or nil while another has the client's place in the queue.
local function join_queue(txn, request, account, password, digest)
    local service = "login/" .. request.options.service[1][1]
    local client = service .. "/" .. get_client_key(request.client)
    local check = queue[client] or {{
        service = service, client = client, account = account, digest = digest,
        line = txn.c:hex(account.hash) .. " " .. txn.c:hex(password) .. "\n", until_us = 0,
    }}
    if check.account ~= account or check.digest ~= digest then return nil end
    check.until_us = now_us() + CHECK_LEASE_US
    queue[client] = check
    if task_until_us < now_us() then
        task_until_us = now_us() + TASK_LEASE_US
        core.register_task(run_checks)
    end
    return check
end

local function parse_credentials(txn, header)
    local encoded = #header <= MAX_AUTHORIZATION_BYTES
        and header:match("^[Bb][Aa][Ss][Ii][Cc] +([%w+/]+=?=?)$")
    local decoded = encoded and txn.c:b64dec(encoded .. ("="):rep(-#encoded % 4))
    return (decoded or ""):match("^([^:]*):([^\0]+)$")
end

-- Returns the user's name, false for wrong or missing credentials, or nil if the request must wait.
local function authenticate(txn, request)
    local name, password = parse_credentials(txn, txn.f:req_fhdr("authorization", 1) or "")
    local account = name and request.options.accounts[name]
    if not account then return false end
    local digest, verdict = txn.c:sha2(password), request.check and request.check.verdict
    if digest == account.right or verdict == "right" then return name end
    if digest == account.wrong or verdict == "wrong" then return false end
    request.check = join_queue(txn, request, account, password, digest)
end
"""
