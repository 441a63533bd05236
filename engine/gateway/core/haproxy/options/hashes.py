"""Lua versions of the password hashes that `htpasswd` writes: bcrypt, Apache's MD5, and SHA-1.

HAProxy's own `userlist` is faster, but it lacks Apache's MD5, changes only by a reload, hashes once
for every user at each start, and stops a whole thread during each check.

A check here is a *step function*: each call works for a few milliseconds, and returns nil until
it has the result. HAProxy's own interrupts are not enough: it stops them when a client leaves, and
its watchdog then kills the process.
"""

from __future__ import annotations

from functools import cache
from typing import Final

_BLOWFISH_WORDS: Final = 18 + 4 * 256

_SOURCE: Final = r"""
local CRYPT_DIGITS = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
local BCRYPT_DIGITS = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

local function cycle(text, length)
    return text:rep(length // #text + 1):sub(1, length)
end

local function encode_md5(digest)
    local encoded = ""
    for _, group in ipairs({{1, 7, 13}, {2, 8, 14}, {3, 9, 15}, {4, 10, 16}, {5, 11, 6}, {12}}) do
        local value = 0
        for _, position in ipairs(group) do value = value << 8 | digest:byte(position) end
        for digit = 0, #group do
            encoded = encoded .. string.char(CRYPT_DIGITS:byte((value >> 6 * digit & 63) + 1))
        end
    end
    return encoded
end

-- MD5-crypt. `magic` is $1$, or $apr1$ in Apache's variant.
local function start_md5_crypt(converters, password, magic, salt, expected)
    local function md5(text) return converters:digest(text, "md5") end
    local text = password .. magic .. salt .. cycle(md5(password .. salt .. password), #password)
    local bits = #password
    while bits > 0 do
        text = text .. (bits & 1 == 1 and "\0" or password:sub(1, 1))
        bits = bits >> 1
    end
    local digest, done = md5(text), 0
    return function()
        for round = done, done + 249 do
            local middle = (round % 3 > 0 and salt or "") .. (round % 7 > 0 and password or "")
            local is_odd = round & 1 == 1
            digest = md5(is_odd and password .. middle .. digest or digest .. middle .. password)
        end
        done = done + 250
        if done == 1000 then return encode_md5(digest) == expected end
    end
end

local function decode_bcrypt(text)
    local bytes, value, bits = "", 0, 0
    for digit in text:gmatch(".") do
        value, bits = value << 6 | BCRYPT_DIGITS:find(digit, 1, true) - 1, bits + 6
        if bits >= 8 then
            bits = bits - 8
            bytes = bytes .. string.char(value >> bits & 255)
        end
    end
    return bytes
end

local function to_words(text)
    return {string.unpack(">" .. ("I4"):rep(18), cycle(text, 72))}
end

-- `state` has Blowfish's 18 subkeys, followed by its four S-boxes.
local function encrypt(state, left, right)
    left = left ~ state[1]
    for round = 2, 16, 2 do
        right = (right ~ state[round] ~ (state[(left >> 24) + 19] + state[(left >> 16 & 255) + 275]
            ~ state[(left >> 8 & 255) + 531]) + state[(left & 255) + 787]) & 0xffffffff
        left = (left ~ state[round + 1] ~ (state[(right >> 24) + 19]
            + state[(right >> 16 & 255) + 275] ~ state[(right >> 8 & 255) + 531])
            + state[(right & 255) + 787]) & 0xffffffff
    end
    return right ~ state[18], left
end

local function expand_key(state, key, salt)
    for index = 1, 18 do state[index] = state[index] ~ key[index] end
    local left, right = 0, 0
    for index = 1, #state, 2 do
        if salt then left, right = left ~ salt[index % 4], right ~ salt[index % 4 + 1] end
        left, right = encrypt(state, left, right)
        state[index], state[index + 1] = left, right
    end
end

local function finish_bcrypt(state)
    local result = ""
    for block in ("OrpheanBeholderScryDoubt"):gmatch("........") do
        local left, right = string.unpack(">I4I4", block)
        for _ = 1, 64 do left, right = encrypt(state, left, right) end
        result = result .. string.pack(">I4I4", left, right)
    end
    return result:sub(1, 23)
end

-- Provos and Mazieres, "A Future-Adaptable Password Scheme".
local function start_bcrypt(password, cost, salt_bytes, expected)
    local state, key, salt = {}, to_words(password .. "\0"), to_words(salt_bytes)
    for word in PI_FRACTION:gmatch("........") do state[#state + 1] = tonumber(word, 16) end
    expand_key(state, key, salt)
    local remaining = 1 << cost
    return function()
        expand_key(state, key)
        expand_key(state, salt)
        remaining = remaining - 1
        if remaining == 0 then return finish_bcrypt(state) == expected end
    end
end

-- Returns the step function, whose result is whether the password matches.
local function start_check(converters, password, hash)
    local cost, salt, digest = hash:match("^%$2[aby]%$(%d%d)%$(" .. ("."):rep(22) .. ")(.+)$")
    if cost then
        return start_bcrypt(password, tonumber(cost), decode_bcrypt(salt), decode_bcrypt(digest))
    end
    local magic
    magic, salt, digest = hash:match("^(%$%w+%$)([^$]*)%$(.+)$")
    if magic then return start_md5_crypt(converters, password, magic, salt, digest) end
    return function() return hash == "{SHA}" .. converters:base64(converters:sha1(password)) end
end
"""


@cache
def render_source() -> str:
    """Return the Lua source, with Blowfish's initial state: the first hex digits of pi."""
    bits, spare_bits = 32 * _BLOWFISH_WORDS, 64
    one = 1 << (bits + spare_bits)
    pi = 16 * _compute_arccot(5, one) - 4 * _compute_arccot(239, one)  # Machin's formula
    return f'local PI_FRACTION = "{(pi % one) >> spare_bits:x}"{_SOURCE}'


def _compute_arccot(number: int, one: int) -> int:
    """Return the arc cotangent as a fixed-point number, in which `one` stands for 1."""
    total, power, divisor = 0, one // number, 1
    while power:
        total += power // divisor if divisor % 4 == 1 else -(power // divisor)
        power, divisor = power // number**2, divisor + 2
    return total
