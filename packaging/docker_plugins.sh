#!/usr/bin/env bash
# Put docker's plugins buildx and compose into build/docker-plugins/SUITE/cli-plugins, for each of the
# Debian suites named below: extracted from their packages, not installed. Prints the directories.
# Skips plugins that are already present. Exits 1 on failure.
set -euo pipefail
cd "$(dirname "$0")/.."

suites=(trixie sid) # an old client and a new one
plugins=$PWD/build/docker-plugins

for suite in "${suites[@]}"; do
    if [ ! -d "$plugins/$suite/cli-plugins" ]; then
        packaging/take_packages.sh "$suite" "$plugins/$suite.new" docker-buildx docker-compose || {
            echo "The plugins of Debian $suite cannot be downloaded." >&2
            exit 1
        }
        mkdir -p "$plugins/$suite"
        mv "$plugins/$suite.new/usr/libexec/docker/cli-plugins" "$plugins/$suite/cli-plugins"
        rm -rf "$plugins/$suite.new"
    fi
    echo "$plugins/$suite"
done
