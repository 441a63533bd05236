#!/usr/bin/env bash
# Unpack other engines into build/builders: Docker 26.1 for tests; for benchmarks the newest Docker that
# Debian has, and Buildah, the builder of `podman build`. Nothing is installed; runc is the machine's own.
#   other_builders.sh [NAME]    only this one
set -euo pipefail
cd "$(dirname "$0")/.."

only=${1:-}
unpack() { # unpack SUITE NAME PACKAGE...: skipped if already unpacked
    [ "${only:-$2}" = "$2" ] || return 0
    [ -d "build/builders/$2" ] || packaging/take_packages.sh "$1" "build/builders/$2" "${@:3}" ||
        echo "Without $2: it cannot be downloaded." >&2
}
unpack sid docker-newest docker.io containerd
unpack trixie docker-26.1 docker.io containerd
unpack bookworm buildah buildah netavark aardvark-dns
