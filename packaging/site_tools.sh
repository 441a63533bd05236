#!/usr/bin/env bash
# Download iframe-worker, which runs the site's search on file:// pages; quick when it is there.
# npm is not used, so that `make deb` needs no Node.js.
set -euo pipefail
cd "$(dirname "$0")/.."

version=1.0.4
sha256=e8c5d12d87829c503afba01d67772ea9f4aba5b7ae57a0c98e1917711030efbb
registry=${NPM_CONFIG_REGISTRY:-https://registry.npmjs.org}
target=build/iframe-worker

# `make lint` and `make test` may run side by side.
mkdir -p "$target"
if command -v flock >/dev/null; then
    exec 9<"$target"
    flock 9
fi
[ "$(cat "$target/.skep-installed" 2>/dev/null)" != "$sha256" ] || exit 0

echo "Installing $target"
archive=$(mktemp)
trap 'rm -f "$archive"' EXIT
.venv/bin/python -c 'import sys, urllib.request; urllib.request.urlretrieve(*sys.argv[1:])' \
    "${registry%/}/iframe-worker/-/iframe-worker-$version.tgz" "$archive"
sha256sum --check --quiet <<<"$sha256  $archive"
tar -xzf "$archive" -C "$target" --no-same-owner --strip-components=1 package/LICENSE package/shim/index.js
echo "$sha256" >"$target/.skep-installed"
