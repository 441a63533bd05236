#!/usr/bin/env bash
# Restart the running node with the version that is checked out here; its containers keep running.
# The daemon keeps running if `skep upgrade --check` finds an obstacle.
# On a machine without a node, only renew the clone's `skep` command.
#   TO=COMMIT                 check that version out first, for example to downgrade
#   SKEP_SOCKET, SKEP_STATE   as for up.sh
set -euo pipefail
cd "$(dirname "$0")/.."

socket=${SKEP_SOCKET:-/run/skep.sock}
state=${SKEP_STATE:-build}
pidfile=$state/skep.pid
command=()

fail() {
    echo "$*" >&2
    exit 1
}

api() { curl -sf --max-time "${2:-5}" --unix-socket "$socket" "http://skep$1"; } # PATH [SECONDS]
is_responding() { api /_ping >/dev/null; }
is_service() { [ "$socket" = /run/skep.sock ] && [ -e /etc/systemd/system/skep.service ]; }
has_node() { is_service || [ -e "$socket" ] || [ -e "$pidfile" ]; }
is_alive() { grep -qs . "/proc/$1/cmdline"; } # a zombie has no command line
check() { .venv/bin/skep upgrade --check --host "unix://$socket" "$@"; }

install() {
    if has_node; then packaging/system_packages.sh run || return; fi
    packaging/environment.sh run
}

read_command() { # the daemon's directory, environment and command line
    local pid variables args
    pid=$(cat "$pidfile") || fail "The daemon was not started by make up: restart it yourself."
    is_alive "$pid" && mapfile -d '' -t args <"/proc/$pid/cmdline"
    [[ " ${args[*]:-} " == *" daemon "* ]] || fail "Process $pid of $pidfile is no daemon of Skep."
    mapfile -d '' -t variables <"/proc/$pid/environ"
    command=(env -i -C "$(readlink "/proc/$pid/cwd")" "${variables[@]}" "${args[@]}")
}

restart() { # fails if the new daemon exits, or does not respond within two minutes
    local pid
    if is_service; then
        systemctl restart skep.service
        return
    fi
    pid=$(cat "$pidfile")
    if is_alive "$pid"; then kill -TERM "$pid"; fi
    while is_alive "$pid"; do sleep 0.05; done
    ulimit -n "$(ulimit -Hn)"
    setsid nohup "${command[@]}" >>"$state/skep.log" 2>&1 </dev/null &
    pid=$!
    echo "$pid" >"$pidfile"
    for _ in $(seq 1200); do
        is_responding && return
        kill -0 "$pid" 2>/dev/null || break
        sleep 0.1
    done
    tail -n 5 "$state/skep.log" >&2
    return 1
}

check_older() { # an older version cannot check itself against newer data
    local folder code=0
    folder=$(mktemp -d)
    git archive "$1" | tar -x -C "$folder"
    check --release "$folder" || code=$?
    rm -rf "$folder"
    return "$code"
}

switch_to() { # on a branch with the current upstream, so that `git pull` upgrades again
    local upstream
    upstream=$(git rev-parse -q --abbrev-ref '@{upstream}' 2>/dev/null || git branch --show-current)
    git checkout -q -B installed "$1"
    if [ -n "$upstream" ] && [ "$upstream" != installed ]; then
        git branch -q --set-upstream-to "$upstream"
    fi
    rm -f .venv/.skep-*
}

switch_back() { # to a branch ("" for none) and its commit
    if [ -n "$1" ]; then git checkout -q -B "$1" "$2"; else git checkout -q "$2"; fi
    rm -f .venv/.skep-*
    install
}

upgrade_to() {
    local target branch commit is_older=
    target=$(git rev-parse -q --verify "$1^{commit}") || fail "There is no commit $1."
    branch=$(git branch --show-current)
    commit=$(git rev-parse HEAD)
    if git merge-base --is-ancestor "$target" HEAD; then
        is_older=1
        check_older "$target"
    fi
    switch_to "$target"
    if ! install || { [ -z "$is_older" ] && ! check; }; then
        switch_back "$branch" "$commit"
        fail "The daemon was not restarted."
    fi
    if ! restart; then
        switch_back "$branch" "$commit"
        restart || fail "The daemon starts neither with $1 nor with the version from before."
        fail "The daemon did not start with $1, and runs the version from before again."
    fi
}

renew_command() {
    local target branch commit present
    if [ -n "${TO:-}" ]; then
        target=$(git rev-parse -q --verify "$TO^{commit}") || fail "There is no commit $TO."
        branch=$(git branch --show-current)
        commit=$(git rev-parse HEAD)
        switch_to "$target"
        if ! install; then
            switch_back "$branch" "$commit"
            fail "$TO could not be installed."
        fi
    else
        install
    fi
    echo "No node runs on this machine. The command $PWD/.venv/bin/skep is renewed."
    if present=$(command -v skep) && ! [ "$present" -ef .venv/bin/skep ]; then
        echo "$present is another installation. If it came from pipx: pipx install --force ." >&2
    fi
}

report_swarm_state() {
    # After a restart, the daemon delays this answer for up to 20 s, until its manager has started.
    case $(api /info 60) in
    *'"LocalNodeState":"locked"'*)
        echo "This manager is locked: run docker -H unix://$socket swarm unlock"
        ;;
    "") echo "The node has not reported whether it is locked: see docker -H unix://$socket info" >&2 ;;
    esac
}

main() { # a function, so that bash parses it before a checkout changes or removes this file
    if ! has_node; then
        renew_command
        exit
    fi
    if ! is_responding; then
        packaging/environment.sh run # the old `skep` script may be why the node does not start
        fail "No node answers on $socket: start it with make up."
    fi
    is_service || read_command
    install
    if [ -n "${TO:-}" ]; then
        upgrade_to "$TO"
    else
        check
        restart || fail "The daemon did not start; see its log."
    fi
    .venv/bin/skep version
    report_swarm_state
    exit
}

main
