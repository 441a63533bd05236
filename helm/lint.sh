#!/usr/bin/env bash
# Check the chart: helm's own lint, the tests of its templates, and Kubernetes' schemas for every rendered object.
# If there is no helm on PATH, Go builds one into build/; the schemas come from a package on PyPI.
set -euo pipefail
cd "$(dirname "$0")/.."

HELM=helm.sh/helm/v4/cmd/helm@v4.3.2
SCHEMAS=kubernetes-validate==1.37.0

tools=$PWD/build/helm
export PATH="$tools/bin:$PATH" PYTHONPATH="$tools/python"
if ! command -v helm >/dev/null; then
    command -v go >/dev/null || { echo "needs helm, or Go to build it" >&2; exit 1; }
    echo "Building helm, which takes a few minutes"
    GOBIN=$tools/bin CGO_ENABLED=0 go install -trimpath -ldflags '-s -w' "$HELM"
fi
if [ ! -d "$tools/python/kubernetes_validate" ]; then
    .venv/bin/python -m pip install -q --disable-pip-version-check --target "$tools/python" "$SCHEMAS"
fi
helm lint --strict helm/skep
SKEP_HELM_TESTS=1 .venv/bin/pytest -q tests/helm/test_chart.py
