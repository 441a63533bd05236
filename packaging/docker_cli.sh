#!/usr/bin/env bash
# Print the path of a docker command. If there is none on PATH, extract the client from Debian's
# package into build/, without installing the daemon that comes with it. Exits 1 on failure.
#   docker_cli.sh [VERSION]    at least this major version, if Debian 13 has it; the tests need 26
set -euo pipefail
cd "$(dirname "$0")/.."

minimum=${1:-}
is_usable() {
    [ -x "$1" ] || return 1
    [ -z "$minimum" ] && return
    [[ $("$1" --version 2>/dev/null) =~ version\ ([0-9]+) ]] && ((BASH_REMATCH[1] >= minimum))
}
use_if_possible() { if is_usable "$1"; then echo "$1" && exit 0; fi; }

taken=$PWD/build/docker-cli/usr/bin/docker
newer=$PWD/build/docker-cli-13/usr/bin/docker
for docker in "$(command -v docker || true)" "$taken" "$newer"; do use_if_possible "$docker"; done
if [ -n "$minimum" ]; then
    packaging/take_packages.sh trixie build/docker-cli-13 docker-cli || true
    use_if_possible "$newer"
    echo "There is no docker command of version $minimum or newer; some tests may fail." >&2
    exec packaging/docker_cli.sh
fi
command -v apt-get >/dev/null && command -v dpkg >/dev/null || exit 1

mkdir -p build/docker-cli
cd build/docker-cli
# Newer releases package the client separately; in older ones it is in the daemon's package.
for package in docker-cli docker.io; do
    apt-get download -q "$package" >/dev/null 2>&1 ||
        { [ "$(id -u)" -eq 0 ] && apt-get update -q >/dev/null 2>&1 &&
            apt-get download -q "$package" >/dev/null 2>&1; } || continue
    dpkg -x ./"$package"_*.deb .
    rm -f ./"$package"_*.deb
    [ -x "$taken" ] && break
done
[ -x "$taken" ] || exit 1
echo "$taken"
