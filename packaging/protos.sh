#!/usr/bin/env bash
# Generate the message classes of protos/, beside their .proto files. Services need no generated
# code: skep/transport reads their methods from the descriptors.
#   protos.sh            write them
#   protos.sh --check    exit 1 if the committed files are out of date
set -euo pipefail
cd "$(dirname "$0")/.."

shopt -s nullglob
folders=(protos/skep/v1 protos/buildkit protos/csi)
target=.
if [ "${1:-}" = --check ]; then
    target=$(mktemp -d)
    trap 'rm -rf "$target"' EXIT
fi

sources=(protos/skep/v1/*.proto protos/buildkit/*.proto protos/csi/*.proto)
if [ ${#sources[@]} -gt 0 ]; then
    .venv/bin/python -m grpc_tools.protoc -I. --python_out="$target" --pyi_out="$target" "${sources[@]}"
fi
[ "$target" = . ] && exit 0

stale=0
for folder in "${folders[@]}"; do
    for stub in "$folder"/*_pb2*.py*; do # a stub whose source is gone
        [ -e "$target/$stub" ] || { echo "$stub has no .proto any more" >&2; stale=1; }
    done
    for stub in "$target/$folder"/*_pb2*.py*; do
        committed=${stub#"$target"/}
        cmp -s "$stub" "$committed" || { echo "$committed is not fresh: run make protos" >&2; stale=1; }
    done
done
exit $stale
