#!/usr/bin/env bash
# Stop the node that up.sh started, and remove its bridges, firewall rules and mounts.
#   PURGE=1   delete its data too: images, containers, volumes
# Other settings as for up.sh; with flags that move data-root or exec-root, set these as well:
#   SKEP_DATA_ROOT, SKEP_EXEC_ROOT, SKEP_BRIDGE, SKEP_TABLE
set -euo pipefail
cd "$(dirname "$0")/.."

socket=${SKEP_SOCKET:-/run/skep.sock}
data_root=${SKEP_DATA_ROOT:-/var/lib/skep}
exec_root=${SKEP_EXEC_ROOT:-/run/skep}
bridge=${SKEP_BRIDGE:-skep0}
table=${SKEP_TABLE:-skep}
pidfile=${SKEP_STATE:-build}/skep.pid

if [ "$(id -u)" -ne 0 ]; then
    echo "The node runs as root: sudo make down" >&2
    exit 1
fi

api() { curl -sf --max-time 30 --unix-socket "$socket" "$@"; }

stop_containers() { # with live restore they would keep running without the daemon
    local id
    for id in $(api http://skep/containers/json | tr '{' '\n' |
        sed -n 's/.*"Id":"\([0-9a-f]\{64\}\)".*/\1/p'); do
        api -X POST "http://skep/containers/$id/stop?t=5" >/dev/null || true
    done
}

list_bridges() { # the default bridge, and the bridges of user-defined networks
    echo "$bridge"
    if [ -S "$socket" ]; then
        api http://skep/networks | tr '{,' '\n\n' |
            sed -n -e 's/^"Id":"\([0-9a-f]\{12\}\).*/br-\1/p' \
                -e 's/.*"com\.docker\.network\.bridge\.name":"\([^"]*\)".*/\1/p' || true
    fi
}

remove_bridge() { # the link, and its accept rules in other software's chains
    ip link delete "$1" 2>/dev/null || true
    nft -a list ruleset 2>/dev/null | awk -v bridge="\"$1\"" '
        $1 == "table" { family = $2; table = $3 }
        $1 == "chain" { chain = $2 }
        ($1 == "iifname" || $1 == "oifname") && $2 == bridge && $3 == "counter" &&
            / accept # handle [0-9]+$/ {
            print "delete rule", family, table, chain, "handle", $NF
        }' | nft -f - 2>/dev/null || true
}

stop_daemon() {
    local pid
    if [ "$socket" = /run/skep.sock ] && [ -e /etc/systemd/system/skep.service ]; then
        systemctl disable --now skep.service || true
        rm -f /etc/systemd/system/skep.service /etc/needrestart/conf.d/skep.conf
        systemctl daemon-reload || true
    fi
    [ -e "$pidfile" ] || return 0
    pid=$(cat "$pidfile")
    # The pid may have been reused: check the process before killing it.
    if tr '\0' ' ' <"/proc/$pid/cmdline" 2>/dev/null | grep -q 'skep daemon'; then
        kill -TERM "$pid"
        for _ in $(seq 200); do
            kill -0 "$pid" 2>/dev/null || break
            sleep 0.1
        done
        kill -KILL "$pid" 2>/dev/null || true
    fi
    rm -f "$pidfile"
}

stop_monitors() { # monitors whose directory is under this node's, and with them their containers
    local entry pid child
    for entry in /proc/[0-9]*; do
        pid=${entry#/proc/}
        if [ "$(cat "$entry/comm" 2>/dev/null)" = conmon ] &&
            tr '\0' '\n' <"$entry/cmdline" 2>/dev/null | grep -q "^$exec_root/"; then
            for child in $(cat "$entry/task/$pid/children" 2>/dev/null); do
                kill -KILL "$child" 2>/dev/null || true
            done
        fi
    done
}

stop_gateway() { # it outlives the daemon, in a network namespace of its own
    local space=$exec_root/netns/gateway-sbox entry
    for entry in /proc/[0-9]*; do
        if [ "$entry/ns/net" -ef "$space" ]; then kill -KILL "${entry#/proc/}" 2>/dev/null || true; fi
    done
    nft delete table inet "$table-gateway" 2>/dev/null || true
    nft delete table inet "$table-ingress" 2>/dev/null || true
}

mounts_below() { # deepest first
    awk -v below="$1/" 'index($5, below) == 1 {print $5}' /proc/self/mountinfo | sort -r
}

unmount_below() {
    local point
    mounts_below "$1" | while read -r point; do
        umount -l "$(printf '%b' "$point")" 2>/dev/null || true
    done
}

delete() { # DIRECTORY MARK...: only a directory that a daemon marked as its own, and never across a mount,
    # because a volume may be a bind mount of a host directory
    local directory=$1 mark marked=
    shift
    [ -e "$directory" ] || return 0
    for mark in "$@"; do [ -e "$mark" ] && marked=1; done
    if [ -z "$marked" ]; then
        echo "$directory is not deleted: it is not Skep's" >&2
        exit 1
    fi
    set -- "$directory"
    if [ -n "$(mounts_below "$1")" ]; then
        echo "$1 is not deleted: something is still mounted below it:" >&2
        mounts_below "$1" >&2
        exit 1
    fi
    rm -rf --one-file-system "$1"
}

bridges=$(list_bridges)
if [ -S "$socket" ]; then stop_containers || true; fi
# With this file, the daemon also stops the HTTP gateway, and removes its tables.
if [ -e "$exec_root/netns/gateway-sbox" ]; then touch "$exec_root/stop-containers"; fi
stop_daemon
stop_monitors
stop_gateway
unmount_below "$exec_root"
unmount_below "$data_root"
nft delete table inet "$table" 2>/dev/null || true
for name in $bridges; do remove_bridge "$name"; done
delete "$exec_root" "$exec_root/data-root"
rm -f "$socket"
if [ "${PURGE:-}" = 1 ]; then
    delete "$data_root" "$data_root"/engine.db "$data_root"/*.*/engine.db
    echo "The node is down and its data deleted."
elif [ -e "$data_root" ]; then
    echo "The node is down. Its data is kept in $data_root (make down PURGE=1 deletes it)."
fi
