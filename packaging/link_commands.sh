#!/usr/bin/env bash
# Put `skep` and `docker` on the PATH, unless commands of these names are there already.
#   link_commands.sh             link them into SKEP_BIN, /usr/local/bin by default
#   link_commands.sh --remove    remove the links that lead into this clone
set -euo pipefail
cd "$(dirname "$0")/.."

bin=${SKEP_BIN:-/usr/local/bin}
skep=$PWD/.venv/bin/skep

link() {
    local name=${1##*/} present
    if present=$(command -v "$name"); then
        [ "$present" -ef "$1" ] || echo "The command $name is $present. This clone's is $1." >&2
    elif [ -e "$bin/$name" ] || ! { mkdir -p "$bin" && ln -sf "$1" "$bin/$name"; }; then
        echo "$name is not on the PATH: call it as $1." >&2
    fi
}

if [ "${1:-}" = --remove ]; then
    for name in skep docker; do
        if [[ $(readlink "$bin/$name") == "$PWD"/* ]]; then rm "$bin/$name"; fi
    done
else
    link "$skep"
    if docker=$(packaging/docker_cli.sh); then link "$docker"; fi
fi
