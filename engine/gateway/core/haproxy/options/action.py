"""The HAProxy rules and Lua actions that apply a service's options to a request and its response.

HAProxy goes on with the next rule if an action fails or its client leaves. The action therefore
unsets `txn.plan` first, and restores it only for a request that it has answered or admitted. The
rules that follow reject a request without a plan.
"""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.options import clients, passwords
from engine.gateway.core.haproxy.options.encoding import MARKER, OPTIONS

FILE: Final = "options.lua"
RULES: Final = f"""
http-request lua.apply_options if {{ var(txn.plan),field(-2,|) -m beg {MARKER} }}
http-response lua.edit_response if {{ var(txn.edits_response) -m found }}
"""
"""They must run after the plan and the trust in forwarding headers are settled."""
DISCARD_RULE: Final = """\
http-request use-service lua.discard_body if { var(txn.discards_body) -m found }"""
"""Sends an answer that must wait for the body's end. It precedes the rule for a missing plan."""
SUCCESSOR_RULES: Final = """\
# The new worker applies the options again, so it needs the request as the client sent it.
http-request set-path %[var(txn.full_path)] if { var(txn.full_path) -m found }
http-request set-header authorization %[var(txn.credentials)] if { var(txn.credentials) -m found }\
"""

_DOCUMENTS: Final = rf"""
local MAX_CACHED_DOCUMENTS = 10000
local parts = Map.new("{OPTIONS}", Map._str)
local documents, document_count = {{}}, 0
local BYTES = {{}}
for byte = 0, 255 do BYTES[string.format("%02x", byte)] = string.char(byte) end

local function from_hex(text)
    return (text:gsub("..", BYTES))
end

-- Returns the records by their first word, each as a list of fields; see `encoding.py`.
local function parse_document(digest)
    local text, number = "", 1
    while text:sub(-5) ~= ",last" do
        text, number = text .. assert(parts:lookup(digest .. "/" .. number)), number + 1
    end
    local options = {{accounts = {{}}}}
    for word, rest in text:gmatch("(%l+)([^,]*)") do
        local fields = {{}}
        for field in rest:gmatch(":(%x*)") do fields[#fields + 1] = from_hex(field) end
        options[word] = options[word] or {{}}
        table.insert(options[word], fields)
        if word == "user" then options.accounts[fields[1]] = {{hash = fields[2]}} end
    end
    return options
end

local function get_options(digest)
    local options = documents[digest]
    if not options then
        options = parse_document(digest)
        if document_count == MAX_CACHED_DOCUMENTS then documents, document_count = {{}}, 0 end
        documents[digest], document_count = options, document_count + 1
    end
    return options
end

local function start_request(plan)
    local digest, prefix, redirect = plan:match("|{MARKER}(%x+):(%x*):(%x*)|")
    return {{
        plan = plan, options = get_options(digest), prefix = from_hex(prefix),
        redirect = from_hex(redirect), wait_count = 0,
    }}
end
"""

_ACTIONS: Final = r"""
local MAX_WAIT_US = 10000000
local POLL_MS = 5
local MAX_POLL_MS = 500
local HALF_BUFFER = 16384
local MAX_DISCARDED_BYTES = 100 * 1024 * 1024
local NOT_IN_PREFLIGHT = {
    "authorization", "upgrade", "x-http-method-override", "x-http-method", "x-method-override",
}

-- waits: the answer is sent only if the request has waited for `MAX_WAIT_US`.
local function answer(status, reason, text, headers, waits)
    return {status = status, reason = reason, body = text, headers = headers or {}, waits = waits}
end

local function build_redirect(txn, host)
    local is_tls = txn.f:fe_name() == "https"
        or (txn.f:req_hdr("x-forwarded-proto", 1) or ""):lower() == "https"
    local port = (txn.f:req_fhdr("host") or ""):match(":%d%d?%d?%d?%d?$") or ""
    local location = (is_tls and "https://" or "http://") .. host .. port .. (txn.f:pathq() or "/")
    return answer(308, "host-redirect", "", {location = location})
end

-- HAProxy logs an alert for each action that still waits after its client has left.
local function has_left(channel)
    return not channel:may_recv() and channel:input() < HALF_BUFFER
end

local function check_login(txn, request)
    if not request.options.user then
        return answer(503, "no-passwords", "the passwords of this service are missing\n")
    end
    request.user = request.user or authenticate(txn, request)
    if request.user == nil then
        if has_left(txn.req) then return answer(400, "client-left", "") end
        local retry = {["retry-after"] = "10"}
        if is_daemon_answering() then
            return answer(429, "login-busy", "too many logins\n", retry, true)
        end
        return answer(503, "login-unchecked", "passwords cannot be checked now\n", retry, true)
    elseif not request.user then
        local challenge = {["www-authenticate"] = 'Basic realm="restricted", charset="UTF-8"'}
        return answer(401, "password", "a user name and a password are required\n", challenge)
    end
end

local function is_true(value)
    return value == 1 or value == true
end

-- A body of unknown length can be measured only while all of it fits into the buffer.
local function check_body(txn, limit)
    local length = txn.f:req_fhdr("content-length", 1)
    if tonumber(length or txn.f:req_body_len() or 0) > limit then
        return answer(413, "body-too-large", "the body may have at most " .. limit .. " bytes\n")
    end
    local is_upgrade = txn.f:req_fhdr("upgrade") and not txn.f:req_fhdr("transfer-encoding")
    if length or is_upgrade or is_true(txn.f:internal_htx_has_eom()) then return nil end
    local has_room = (txn.f:req_body_len() or 0) <= HALF_BUFFER
    return answer(411, "length-required", "send the body with Content-Length\n", nil, has_room)
end

-- A browser's preflight has no body and no credentials, and asks for no other protocol.
local function is_preflight(txn)
    for _, name in ipairs(NOT_IN_PREFLIGHT) do
        if txn.f:req_fhdr_cnt(name) > 0 then return false end
    end
    return txn.sf:method() == "OPTIONS" and txn.f:req_fhdr_cnt("origin") == 1
        and txn.f:req_fhdr_cnt("access-control-request-method") == 1
        and is_true(txn.f:internal_htx_has_eom()) and (txn.f:req_body_len() or 0) == 0
end

-- Relative links in a page at `/app` would lead outside of the prefix. Only a page's request is
-- redirected: uploads, WebSockets and requests from other origins may be unable to follow.
local function build_prefix_redirect(txn, prefix)
    local method = txn.sf:method()
    if txn.f:path() ~= prefix or (method ~= "GET" and method ~= "HEAD") then return nil end
    if txn.f:req_fhdr("upgrade") or txn.f:req_fhdr("origin") then return nil end
    local location = prefix .. "/" .. txn.f:pathq():sub(#prefix + 1)
    return answer(308, "prefix-redirect", "", {location = location})
end

-- Returns the gateway's own answer, or nil if a task gets the request.
local function decide(txn, request)
    local options = request.options
    if request.redirect ~= "" then return build_redirect(txn, request.redirect) end
    if options.restricted or options.rate or options.protected or options.exempt then
        request.client = find_client(txn, options)
    end
    if options.restricted and not is_listed(request.client, options.allowed) then
        return answer(403, "address", "your address is not allowed\n")
    end
    local needs_token = options.rate and request.wait_count == 0
    local delay_s = needs_token and take_token(options, request.client)
    if delay_s and delay_s > 0 then
        return answer(429, "rate-limit", "too many requests\n", {["retry-after"] = "" .. delay_s})
    end
    request.is_preflight = options.preflight and options.user and is_preflight(txn)
    local refusal = options.protected and not request.is_preflight and check_login(txn, request)
    if refusal then return refusal end
    if options.maintenance and not is_listed(request.client, options.exempt) then
        local retry_after, content_type, page = table.unpack(options.maintenance[1])
        local headers = {["retry-after"] = retry_after, ["content-type"] = content_type}
        return answer(503, "maintenance", page, headers)
    end
    return (options.body and check_body(txn, tonumber(options.body[1][1])))
        or (options.slash and request.prefix ~= "" and build_prefix_redirect(txn, request.prefix))
end

local function build_headers(request, own)
    local headers = {}
    for _, header in ipairs(request.options.header or {}) do
        headers[header[1]] = header[2] ~= "" and {header[2]} or nil
    end
    headers["content-type"], headers["cache-control"] = {"text/plain"}, {"no-store"}
    for name, value in pairs(own.headers) do headers[name] = {value} end
    return headers
end

-- HAProxy resets an HTTP/2 stream that is answered before its body has ended, and many clients then
-- drop the answer. A body of unknown length may never end, and one with Expect has not begun.
local function must_discard_body(txn)
    local length = tonumber(txn.f:req_fhdr("content-length", 1) or 0)
    return txn.f:fc_http_major() == 2 and length > 0 and length <= MAX_DISCARDED_BYTES
        and not txn.f:req_fhdr("expect", 1) and not is_true(txn.f:internal_htx_has_eom())
end

local function send(txn, request, own)
    txn:set_var("txn.reason", own.reason)
    -- `done` runs the `http-after-response` rules. If one of them called Lua, it would deadlock.
    txn:set_var("txn.is_counted", true)
    local kind = own.reason == "client-left" and "0//" or own.status .. "//" .. own.reason
    count_unanswered(kind .. "/" .. request.plan:match("~.-~.-~(.-)~"))
    if must_discard_body(txn) then
        request.own = own
        txn:set_var("txn.discards_body", true)
        txn:set_var("txn.edits_response", true)
        return act.CONTINUE
    end
    local headers = build_headers(request, own)
    local reply = txn:reply({status = own.status, headers = headers, body = own.body})
    txn:set_var("txn.plan", request.plan)
    txn:done(reply)
end

-- Removes as many segments as the prefix has. Routes ignore parameters, and empty and `.` segments.
local function strip_prefix(path, prefix)
    local position = 1
    for _ in prefix:gmatch("[^/]+") do
        local segment
        repeat
            segment, position = path:match("^/([^/;]*)[^/]*()", position)
        until segment ~= "" and segment ~= "." and segment:lower() ~= "%2e"
    end
    return position > #path and "/" or path:sub(position)
end

local function rewrite(txn, request)
    if request.prefix ~= "" then
        local path = txn.f:path()
        txn:set_var("txn.full_path", path)
        txn.http:req_set_path(strip_prefix(path, request.prefix))
        txn.http:req_set_header("x-forwarded-prefix", request.prefix)
    end
    if request.user then
        txn:set_var("txn.credentials", txn.f:req_fhdr("authorization", 1))
        txn.http:req_del_header("authorization")
        txn.http:req_set_header("x-forwarded-user", request.user)
    end
    if request.is_preflight then txn.http:req_del_header("x-forwarded-user") end
    if request.options.header then txn:set_var("txn.edits_response", true) end
end

-- After `act.YIELD`, HAProxy runs the action again from its start.
core.register_action("apply_options", {"http-req"}, function(txn)
    local plan = txn:get_var("txn.plan")
    txn:unset_var("txn.plan")
    local request = txn:get_priv() or start_request(plan)
    txn:set_priv(request)
    local own = decide(txn, request)
    if own and own.waits and not has_left(txn.req) then
        request.wait_count = request.wait_count + 1
        request.deadline_us = request.deadline_us or now_us() + MAX_WAIT_US
        if now_us() < request.deadline_us then
            -- The longer a request waits, the less often it polls.
            act.wake_time(math.min(POLL_MS * request.wait_count, MAX_POLL_MS))
            return act.YIELD
        end
    end
    if own then return send(txn, request, own) end
    rewrite(txn, request)
    txn:set_var("txn.plan", request.plan)
    return act.CONTINUE
end)

core.register_service("discard_body", "http", function(applet)
    local request = applet:get_priv()
    applet:set_var("txn.plan", request.plan)  -- for the log; no backend is chosen after this
    applet:unset_var("txn.start")  -- `send` has counted the request
    repeat until applet:receive(HALF_BUFFER) == ""
    applet:set_status(request.own.status)
    for name, values in pairs(build_headers(request, request.own)) do
        applet:add_header(name, values[1])
    end
    applet:add_header("content-length", #request.own.body)
    applet:start_response()
    applet:send(request.own.body)
end)

core.register_action("edit_response", {"http-res"}, function(txn)
    -- The rules that follow would count the answer of `discard_body` as a task's.
    if txn:get_priv().own then return act.STOP end
    for _, header in ipairs(txn:get_priv().options.header) do
        txn.http:res_del_header(header[1])
        if header[2] ~= "" then txn.http:res_add_header(header[1], header[2]) end
    end
end)
"""


def render_source() -> str:
    """Return the content of `FILE`."""
    return "".join((clients.SOURCE, passwords.SOURCE, _DOCUMENTS, _ACTIONS))
