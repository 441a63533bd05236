#!/usr/bin/env bash
# Sourced by the scripts that install tools for `make lint` and `make test`, which may run side by side.
set -euo pipefail

lock_directory() { # lock_directory DIRECTORY: hold its lock on descriptor 9 until the script ends
    command -v flock >/dev/null || return 0
    exec 9<"$1"
    flock 9
}

install_once() { # install_once DIRECTORY FINGERPRINT COMMAND...: skipped if it has succeeded with this fingerprint
    local stamp=$1/.skep-installed
    [ "$(cat "$stamp" 2>/dev/null)" != "$2" ] || return 0
    rm -f "$stamp"
    "${@:3}"
    echo "$2" >"$stamp"
}
