"""An HAProxy Lua filter that counts gRPC calls whose `grpc-status` trailer is a server error.

HAProxy's rules cannot see trailers. The filter reads them from the HTX blocks of the response
without modifying it. It is only attached to the gRPC backends that are used during a rollout.
"""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.counting import GRPC_SERVER_FAULTS

FILE: Final = "trailers.lua"
FILTER: Final = "filter lua.trailers"

_FAULTS: Final = ", ".join(f'["{status}"] = true' for status in GRPC_SERVER_FAULTS)
SOURCE: Final = f"""\
local FAULTS = {{{_FAULTS}}}
local MAX_BLOCKS = 8192
local Trailers = {{id = "trailers", flags = filter.FLT_CFG_FL_HTX}}
Trailers.__index = Trailers

-- Blocks have consecutive positions, but no fetch gives the first one.
local function find_status(fetches)
    for position = 0, MAX_BLOCKS do
        local block = tostring(position)
        local kind = fetches:internal_htx_blk_type(block)
        if kind == "HTX_BLK_EOT" then
            return nil
        elseif kind == "HTX_BLK_TLR"
            and fetches:internal_htx_blk_hdrname(block) == "grpc-status" then
            return fetches:internal_htx_blk_hdrval(block)
        end
    end
end

function Trailers:new()
    return setmetatable({{}}, Trailers)
end

function Trailers:start_analyze(txn, channel)
    if channel:is_resp() then
        filter.register_data_filter(self, channel)
    end
end

function Trailers:http_payload(txn, message)
    if not self.is_done and txn.f:internal_htx_blk_type("tail") == "HTX_BLK_EOT" then
        self.is_done = true
        if FAULTS[find_status(txn.f)] and not txn:get_var("txn.failed") then
            txn.f:sc2_inc_gpc0()
        end
    end
end

core.register_filter("trailers", Trailers, function(class) return class end)
"""
