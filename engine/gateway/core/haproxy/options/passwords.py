"""Lua functions for HTTP basic authentication.

A password hash is slow on purpose, so the last right and the last wrong password of each user are
remembered, as digests. Other passwords are checked one at a time on the whole node, and a client
that sent a wrong one waits three times as long as its check took. Guessing thus takes less than one
processor, and never makes a user wait whose password is remembered.
"""

from __future__ import annotations

from typing import Final

SOURCE: Final = r"""
local MAX_AUTHORIZATION_BYTES = 1024
-- A check is abandoned if its client leaves, so its turn is a lease that each step renews.
local CHECK_LEASE_US = 500000
local checking_until_us, checking_digest = 0, nil

local function parse_credentials(txn, header)
    local encoded = #header <= MAX_AUTHORIZATION_BYTES
        and header:match("^[Bb][Aa][Ss][Ii][Cc] +([%w+/]+=?=?)$")
    local decoded = encoded and txn.c:b64dec(encoded .. ("="):rep(-#encoded % 4))
    return (decoded or ""):match("^([^:]*):([^\0]+)$")
end

-- Runs one step of the request's check, if it is the client's turn.
local function advance_check(txn, request, account, password, digest)
    local key = "login/" .. get_client_key(request.client)
    if not request.check then
        -- A browser sends several requests at once. They wait for the first one's check to end.
        if now_us() < checking_until_us and digest == checking_digest then
            request.deadline_us = nil
        end
        if now_us() < math.max(checking_until_us, get_time(key)) then return end
        checking_until_us, checking_digest = now_us() + CHECK_LEASE_US, digest
        request.check = {step = start_check(txn.c, password, account.hash), start_us = now_us()}
    end
    local is_right, now = request.check.step(), now_us()
    set_time(key, is_right and 0 or now + 3 * (now - request.check.start_us))
    checking_until_us = is_right == nil and now + CHECK_LEASE_US or 0
    if is_right ~= nil then
        account[is_right and "right" or "wrong"], request.check = digest, nil
    end
    return is_right
end

-- Returns the user's name, false for wrong or missing credentials, or nil if the request must wait.
local function authenticate(txn, request)
    local name, password = parse_credentials(txn, txn.f:req_fhdr("authorization", 1) or "")
    local account = name and request.options.accounts[name]
    if not account then return false end
    local digest = txn.c:sha2(password)
    if digest == account.right then return name end
    if digest == account.wrong then return false end
    return advance_check(txn, request, account, password, digest) and name
end
"""
