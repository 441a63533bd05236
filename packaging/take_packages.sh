#!/usr/bin/env bash
# take_packages.sh SUITE FOLDER PACKAGE...: unpack packages of a Debian suite into a directory, installing
# nothing. It uses a private apt directory, so the system's package lists are unchanged.
# With SOURCES=1, each PACKAGE is a source package, whose upstream files go to FOLDER/PACKAGE.
set -euo pipefail

suite=$1 folder=$2
shift 2
command -v apt-get >/dev/null && command -v dpkg >/dev/null || exit 1
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Created-By: Packages' | head -1)
[ -n "$mirror" ] || exit 1

apt=$(mktemp -d)
trap 'rm -rf "$apt"' EXIT
mkdir -p "$apt/state/lists/partial" "$apt/cache/archives/partial" "$apt/files"
touch "$apt/status"
echo "deb${SOURCES:+-src} [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$apt/sources.list"
cat >"$apt/apt.conf" <<END
Dir::State "$apt/state";
Dir::State::status "$apt/status";
Dir::Cache "$apt/cache";
Dir::Etc::SourceList "$apt/sources.list";
Dir::Etc::SourceParts "-";
Acquire::Languages "none";
Acquire::IndexTargets::deb::DEP-11::DefaultEnabled "false";
APT::Sandbox::User "$(id -un)";
END

unpack_binaries() {
    apt-get download -q "$@" || return
    for package in ./*.deb; do dpkg -x "$package" "$apt/tree" || return; done
}

unpack_sources() {
    apt-get source -q --only-source --tar-only --download-only "$@" || return
    mkdir "$apt/tree"
    for package; do
        mkdir "$package" && tar -C "$package" -xf "$package"_*.orig.tar.?z || return
        top=("$package"/*) # most archives have a single top-level directory
        [ "${#top[@]}" = 1 ] || top=("$package")
        mv "${top[0]}" "$apt/tree/$package"
    done
}

(
    cd "$apt/files"
    export APT_CONFIG=$apt/apt.conf
    apt-get update -q || exit
    if [ -n "${SOURCES:-}" ]; then unpack_sources "$@"; else unpack_binaries "$@"; fi
) >"$apt/log" 2>&1 || { tail -3 "$apt/log" >&2; exit 1; }
mkdir -p "$(dirname "$folder")"
rm -rf "$folder"
mv "$apt/tree" "$folder"
