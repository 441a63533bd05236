"""Lua functions that find a request's real client, and test it against lists and rate limits.

An address is its IP version followed by its bytes in hex, so a subnet is a range of strings.
"""

from __future__ import annotations

from typing import Final

SOURCE: Final = r"""
local MAX_COUNTED_CLIENTS = 100000
local MAX_PROXY_HOPS = 20

local function parse_ipv4(text)
    local hex, parts = "", {text:match("^(%d%d?%d?)%.(%d%d?%d?)%.(%d%d?%d?)%.(%d%d?%d?)$")}
    for _, part in ipairs(parts) do
        hex = hex .. string.format("%02x", tonumber(part))
    end
    return #hex == 8 and hex or nil
end

local function parse_groups(text)
    local hex = ""
    for group in (text == "" and "" or text .. ":"):gmatch("([^:]*):") do
        local digits = group:find("^%x%x?%x?%x?$") and ("000" .. group):sub(-4) or parse_ipv4(group)
        if not digits then return nil end
        hex = hex .. digits
    end
    return hex
end

local function parse_ipv6(text)
    local head, tail = text:match("^(.-)::(.*)$")
    local left, right = parse_groups(head or text), parse_groups(tail or "")
    if not left or not right then return nil end
    local hex = left .. ("0"):rep(head and 32 - #left - #right or 0) .. right
    return #hex == 32 and hex or nil
end

-- Some balancers add the client's port.
local function parse_address(text)
    if #text > 60 then return nil end
    local hex = parse_ipv4(text:match("^([%d.]+):%d+$") or text)
    if hex then return "4" .. hex end
    hex = parse_ipv6((text:match("^%[(.*)%]:?%d*$") or text):lower())
    if not hex then return nil end
    return hex:find("^00000000000000000000ffff") and "4" .. hex:sub(25) or "6" .. hex
end

local function is_listed(address, ranges)
    for _, range in ipairs(address and ranges or {}) do
        if range[1] <= address and address <= range[2] then return true end
    end
    return false
end

-- Each proxy appends its peer to X-Forwarded-For, so the client is the last entry that is not a
-- trusted proxy. The client may have forged all entries before it. An unreadable entry gives nil.
local function find_client(txn, options)
    local client = parse_address(txn.f:src())
    for hop = 1, MAX_PROXY_HOPS do
        if not is_listed(client, options.proxy) then return client end
        local entry = txn.f:req_hdr("x-forwarded-for", -hop)
        if not entry then return client end
        client = parse_address(entry)
    end
end

-- One IPv6 customer has a whole /64.
local function get_client_key(client)
    return client and client:sub(1, 17) or "unknown"
end

local function now_us()
    local now = core.now()
    return now.sec * 1000000 + now.usec
end

-- A time for each key, with bounded memory: when `recent` is full, `older` is forgotten.
local recent, older, recent_count = {}, {}, 0

local function get_time(key)
    return recent[key] or older[key] or 0
end

local function set_time(key, time_us)
    if not recent[key] then
        if recent_count == MAX_COUNTED_CLIENTS then
            recent, older, recent_count = {}, recent, 0
        end
        recent_count = recent_count + 1
    end
    recent[key] = time_us
end

-- A token bucket, stored as the time at which it is full again (the generic cell rate algorithm).
-- Returns the seconds until the client may send a request; 0 if this one has taken a token.
local function take_token(options, client)
    local requests, period_s = table.unpack(options.rate[1])
    local limit = options.service[1][1] .. "/" .. requests .. "/" .. period_s
    local key = limit .. "/" .. get_client_key(client)
    local now, period_us = now_us(), tonumber(period_s) * 1000000
    local full_us = math.max(get_time(key), now) + period_us // tonumber(requests)
    if full_us - now > period_us then
        return (full_us - now - period_us + 999999) // 1000000
    end
    set_time(key, full_us)
    return 0
end
"""
