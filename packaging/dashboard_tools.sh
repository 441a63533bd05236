#!/usr/bin/env bash
# Install Node.js and the pinned packages of skep/dashboard/web; quick when nothing changed.
# Only development needs them: the built files in skep/dashboard/static are committed.
set -euo pipefail
cd "$(dirname "$0")/../skep/dashboard/web"

# `make lint` and `make test` may run side by side, and `npm ci` first deletes node_modules.
if command -v flock >/dev/null; then
    exec 9<.
    flock 9
fi

../../../packaging/system_packages.sh dashboard 9<&-
if ! node -e 'process.exit(parseInt(process.versions.node) < 18 ? 1 : 0)'; then
    echo "The dashboard's tools need Node.js 18 or newer on PATH, not $(node --version)." >&2
    exit 1
fi

stamp=node_modules/.skep-installed
wanted=$(cat package.json package-lock.json | sha256sum)
[ "$(cat "$stamp" 2>/dev/null)" != "$wanted" ] || exit 0
echo "Installing skep/dashboard/web/node_modules"
npm ci --include=dev --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error
echo "$wanted" >"$stamp"
