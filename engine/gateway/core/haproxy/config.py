"""Render HAProxy's configuration files and its supervisor script.

Each slot (a port and its backends, serving one route) has its own file. These files are kept up to
date, so a restarted HAProxy serves the current routes.
"""

from __future__ import annotations

import hashlib
import re
from typing import Final

import msgspec
from msgspec import Struct

from engine.gateway.core.haproxy import access_log, cold_start, counting, syntax, trailers
from engine.gateway.core.haproxy.backends import (
    RETRYABLE_SETTINGS,
    build_servers,
    is_retryable_backend,
    needs_trailer_filter,
    render_sticky_rule,
)
from engine.gateway.core.haproxy.certificates import (
    CERTIFICATE_LIST,
    certificate_path,
    compute_certificate_id,
)
from engine.gateway.core.haproxy.entries import MAPS, SAMPLE_RANGE, build_entries
from engine.gateway.core.haproxy.options import action as options
from engine.gateway.core.haproxy.rules import render_host_rules, render_route_port_rules
from engine.gateway.core.haproxy.slots import FIRST_PORT, RouteSlot
from skep.api.types.networking.gateway import HTTP_PORT, HTTPS_PORT

CONFIG: Final = "haproxy.cfg"
SCRIPT: Final = "run.sh"
ADMIN_SOCKET: Final = "admin.sock"
MASTER_SOCKET: Final = "master.sock"
CHROOT: Final = "empty"
LOG: Final = "haproxy.log"
PGID_FILE: Final = "group.pid"
_DEFAULT_CERTIFICATE_LIST: Final = "default.list"
_NOBODY_ID: Final = 65534
_STATE_PREFIX: Final = "#state "

# A route change rewrites only that slot's file, so the script merges the slot files at startup.
# `-dMglobal` keeps freed buffers in a shared pool, instead of calling malloc for most requests.
_SCRIPT: Final = f"""\
# Usage: sh {SCRIPT} [HAPROXY]. Assembles the configuration; with a program, keeps that running.
assemble() {{
    cat slots/*.cfg | grep -v '^{_STATE_PREFIX}' >slots.cfg
    for name in {" ".join(MAPS)} {CERTIFICATE_LIST}; do
        sed -n "s/^#$name //p" slots.cfg | LC_ALL=C sort -u >"$name"
    done
}}
[ $# = 0 ] && {{ assemble; exit; }}
echo $$ >{PGID_FILE}
while [ -e "$0" ]; do
    assemble
    : >{LOG}
    "$1" -W -dMglobal -db -S unix@{MASTER_SOCKET} -f {CONFIG} -f slots.cfg 2>>{LOG}
    cp {LOG} {LOG}.old
    if grep -qi 'new worker' {LOG}; then sleep 0.1; else sleep 0.5; fi
done &
"""

_DEFAULTS_AND_TABLES: Final = f"""\
defaults
mode http
{syntax.DEFAULT_SETTINGS}
balance roundrobin
http-reuse safe
retries 3
option redispatch 1
# Otherwise requests to a hanging task would pile up after their clients have left.
option abortonclose
option dontlognull
option http-ignore-probes
option idle-close-on-response
# Streams may be silent for days. TCP's keep-alive finds the peers that have vanished.
option clitcpka
option srvtcpka
clitcpka-idle 60s
clitcpka-intvl 10s
srvtcpka-idle 60s
srvtcpka-intvl 10s
timeout client 24d
timeout server 24d
timeout connect 2s
timeout check 2s
timeout http-request 1m
timeout http-keep-alive 15m

backend sequences
stick-table type integer size 100k expire 24h store gpc0
backend requests
stick-table type string len 200 size 100k store conn_cnt,conn_cur,gpc0,gpc1
backend answers
stick-table type string len 200 size 1m store conn_cnt,gpc0,gpc1
backend streams
stick-table type string len 200 size 100k expire 1m store conn_cur
"""


class HostCapabilities(Struct, frozen=True, kw_only=True):
    """The properties of the host that the configuration depends on."""

    threads: int
    has_ipv6: bool


def render_static_files(
    host: HostCapabilities, pool_size: int, default_certificate: str | None = None
) -> tuple[dict[str, str], str]:
    """Return the route-independent files by name, and a hash of their content.

    The hash is set as HAProxy's `description`, which shows the configuration that a worker loaded.
    `default_certificate` is the id of the certificate for unknown server names. HAProxy cannot
    choose another one while it runs, so a change takes a reload.
    """
    files = {
        SCRIPT: _SCRIPT,
        **counting.render_files(),
        trailers.FILE: trailers.SOURCE,
        cold_start.FILE: cold_start.SOURCE,
        options.FILE: options.render_source(),
        CONFIG: _render_config(host, pool_size, has_default=bool(default_certificate)),
    }
    if default_certificate:
        # Without a name of its own, the certificate would also serve the other names in it.
        files[_DEFAULT_CERTIFICATE_LIST] = f"{certificate_path(default_certificate)} .invalid\n"
    description = hashlib.sha256(repr(files).encode()).hexdigest()[:16]
    files[CONFIG] = f"global\ndescription {description}\n{files[CONFIG]}"
    return files, description


def render_slot_file(slot: RouteSlot) -> str:
    """Render a slot's configuration file.

    The file defines the slot's backends. Its state, map entries and crt-list lines are included as
    comments, from which the supervisor script extracts the map files and the crt-list.
    """
    # Release 0.3.0 would ignore a guard. It cannot read a list, so it deletes such a file.
    state = (slot,) if slot.route and slot.route.http.options.has_guard else slot
    lines = [_STATE_PREFIX + msgspec.json.encode(state).decode()]
    lines += [f"#{name} {key} {value}" for (name, key), value in build_entries(slot).items()]
    for certificate in slot.route.http.certificates if slot.route else ():
        if (certificate_id := compute_certificate_id(certificate)) in slot.certificates:
            path = certificate_path(certificate_id)
            lines.append(" ".join((f"#{CERTIFICATE_LIST}", path, *certificate.names)))
    for backend, servers in build_servers(slot).items():
        lines.append(f"backend {backend}")
        lines += [trailers.FILTER] if needs_trailer_filter(backend) else []
        lines += RETRYABLE_SETTINGS if is_retryable_backend(backend) else ()
        lines.append(render_sticky_rule(backend))  # HAProxy warns of request rules after this one
        lines += [f"server {name} {settings}" for name, settings in servers.items()]
    return "\n".join(lines) + "\n"


def parse_slot_file(text: str) -> RouteSlot:
    """Parse the slot's state from the first line of its file. Errors: msgspec.MsgspecError."""
    state = text.partition("\n")[0].removeprefix(_STATE_PREFIX)
    return msgspec.json.decode(state.removeprefix("[").removesuffix("]"), type=RouteSlot)


def _render_binds(host: HostCapabilities, name: str, ports: object, options: str = "") -> str:
    lines = [
        f"bind ipv4@0.0.0.0:{ports} {options}",
        f"bind abns@skep-{name} accept-proxy",
    ]
    if host.has_ipv6:
        lines.append(f"bind ipv6@:::{ports} v6only {options}")
    return "\n".join(lines)


def _render_successor_servers() -> str:
    """Render the servers through which an old worker forwards requests after a reload.

    There is one server for each listener of the newest worker and each HTTP version.
    """
    return "\n".join(
        f"server {name}{version} abns@skep-{name} proto h{version} send-proxy-v2 weight 0"
        for name in ("routes", "http", "https")
        for version in (1, 2)
    )


def _render_config(host: HostCapabilities, pool_size: int, *, has_default: bool) -> str:
    # The first certificate is the default.
    unknown_names = f"crt-list {_DEFAULT_CERTIFICATE_LIST}" if has_default else "strict-sni"
    tls = f"ssl {unknown_names} crt-list {CERTIFICATE_LIST} alpn h2,http/1.1"
    text = f"""\
stats socket unix@{ADMIN_SOCKET} mode 600 level admin
stats timeout 1m
stats maxconn 100
chroot {CHROOT}
uid {_NOBODY_ID}
gid {_NOBODY_ID}
nbthread {host.threads}
fd-hard-limit 131072
hard-stop-after 24h
mworker-max-reloads 10
# Limits the head of a request. Twice the size costs about a tenth of the throughput.
tune.bufsize 32768
tune.maxrewrite 4096
tune.http.maxhdr 500
tune.pattern.cache-size 0
tune.ssl.cachesize 2000
{syntax.GLOBAL_SETTINGS}
ssl-default-bind-options ssl-min-ver TLSv1.2
.if version_atleast(3.2)
tune.lua.bool-sample-conversion normal
.endif
lua-load {trailers.FILE}
lua-load {cold_start.FILE}
lua-load {counting.LUA_FILE}
lua-load {options.FILE}
set-var proc.first_place rand({SAMPLE_RANGE - 1})

{access_log.RING}
{_DEFAULTS_AND_TABLES}
{counting.TABLES}
backend none

backend successor
{options.SUCCESSOR_RULES}
use-server %[fe_name]%[fc_http_major] if TRUE
{_render_successor_servers()}

frontend routes
{_render_binds(host, "routes", f"{FIRST_PORT}-{FIRST_PORT + pool_size - 1}")}
{render_route_port_rules()}
frontend http
{_render_binds(host, "http", HTTP_PORT)}
{render_host_rules("http")}
frontend https
{_render_binds(host, "https", HTTPS_PORT, tls)}
{render_host_rules("https")}
"""
    # HAProxy has no continuation lines.
    return re.sub(r"\\\n +", "", text)
