#!/usr/bin/env bash
# Start a node in the background and show that it works.
#   SKEP_SOCKET   where to listen, /run/skep.sock by default
#   SKEP_FLAGS    more flags for the daemon
#   SKEP_STATE    where its pid and log go, build/ by default
#   SYSTEMD=1     as a systemd service that also starts at boot
set -euo pipefail
cd "$(dirname "$0")/.."

socket=${SKEP_SOCKET:-/run/skep.sock}
state=${SKEP_STATE:-build}
log=$state/skep.log
pidfile=$state/skep.pid

if [ "$(id -u)" -ne 0 ]; then
    echo "A container engine needs root: sudo make up" >&2
    exit 1
fi

is_responding() { curl -sf --max-time 5 --unix-socket "$socket" http://skep/_ping >/dev/null; }

start_service() {
    local unit program=${PWD//%/%%}/.venv/bin/skep
    unit=$(<packaging/skep.service)
    if [[ $program == *" "* ]]; then program=\"$program\"; fi
    printf '%s\n' "${unit/\/usr\/bin\/skep/"$program"}" >/etc/systemd/system/skep.service
    if [ -d /etc/needrestart/conf.d ]; then
        cp packaging/deb/needrestart.conf /etc/needrestart/conf.d/skep.conf
    fi
    systemctl daemon-reload
    systemctl enable --now skep.service
}

start_in_background() {
    mkdir -p "$state"
    # Raise the open file limit: each client takes a descriptor, and each container several.
    ulimit -n "$(ulimit -Hn)"
    # shellcheck disable=SC2086 # the flags must be split
    setsid nohup .venv/bin/skep daemon --host "unix://$socket" ${SKEP_FLAGS:-} \
        >>"$log" 2>&1 </dev/null &
    echo $! >"$pidfile"
}

if is_responding; then
    echo "A node answers on $socket already."
else
    if [ "${SYSTEMD:-}" = 1 ]; then start_service; else start_in_background; fi
    for _ in $(seq 100); do
        is_responding && break
        if [ -z "${SYSTEMD:-}" ] && ! kill -0 "$(cat "$pidfile")" 2>/dev/null; then
            echo "The daemon exited. The end of its log:" >&2
            tail -n 20 "$log" >&2
            exit 1
        fi
        sleep 0.1
    done
    is_responding || {
        echo "The daemon does not answer on $socket; see $log" >&2
        exit 1
    }
fi

packaging/demonstration.sh "$socket"
