# A preview for each pull request, staging for each merge, and production's canary for each tag.
# Save this as .github/workflows/deploy.yaml, and comment.py as ci/comment.py.
# See ../../docs/guides/branch-to-production.md.
name: Deploy

# Never use pull_request_target here: it would give a fork's code this repository's identity.
on:
  pull_request:
    types: [opened, reopened, synchronize, closed]
  push:
    branches: [main]
    tags: ["v*"]

env:
  CLUSTER: skep.example.com
  CA_FINGERPRINT: YOUR_FINGERPRINT # from `skep cluster tls`; it is no secret
  SKEP_WHEEL: https://example.com/skep/0.6.0/skep_client-0.6.0-py3-none-any.whl
  SKEP_SHA256: YOUR_HASH # of that wheel, from the release's SHA256SUMS
  NUMBER: ${{ github.event.pull_request.number }}

permissions: {}

jobs:
  preview:
    if: >-
      github.event_name == 'pull_request' && github.event.action != 'closed' &&
      github.event.pull_request.head.repo.full_name == github.repository &&
      github.event.pull_request.user.login != 'dependabot[bot]'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    environment: preview
    # The removal has the same group, so it waits for a running deploy.
    concurrency: preview-${{ github.event.pull_request.number }}
    permissions: {contents: read, id-token: write, pull-requests: write}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.15"}
      - run: pip install --no-deps --require-hashes "$SKEP_WHEEL#sha256=$SKEP_SHA256"
      - run: pip install h11==0.16.0 msgspec==0.23.0 pyyaml==6.0.5 wsproto==1.3.2
      - run: skep login "$CLUSTER" --ca-fingerprint "$CA_FINGERPRINT" --provider github --use
      - id: deploy
        run: skep deploy --env "pr-$NUMBER" --ttl 3d --prune --replace --markdown "$RUNNER_TEMP/comment.md"
      - if: always() && steps.deploy.outcome != 'skipped'
        run: python3 ci/comment.py "$NUMBER" "$RUNNER_TEMP/comment.md"
        env:
          COMMENT_TOKEN: ${{ github.token }}

  remove-preview:
    if: >-
      github.event_name == 'pull_request' && github.event.action == 'closed' &&
      github.event.pull_request.head.repo.full_name == github.repository &&
      github.event.pull_request.user.login != 'dependabot[bot]'
    runs-on: ubuntu-latest
    timeout-minutes: 15
    environment: preview
    concurrency: preview-${{ github.event.pull_request.number }}
    permissions: {id-token: write}
    steps:
      - uses: actions/setup-python@v6
        with: {python-version: "3.15"}
      - run: pip install --no-deps --require-hashes "$SKEP_WHEEL#sha256=$SKEP_SHA256"
      - run: pip install h11==0.16.0 msgspec==0.23.0 pyyaml==6.0.5 wsproto==1.3.2
      - run: skep login "$CLUSTER" --ca-fingerprint "$CA_FINGERPRINT" --provider github --use
      - run: skep stack rm "shop-pr-$NUMBER"

  staging:
    if: github.event_name == 'push' && github.ref_type == 'branch'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    environment: staging
    concurrency: staging
    permissions: {contents: read, id-token: write}
    steps:
      # With the whole history, Skep refuses a late job whose commit is older than the deployed one.
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: actions/setup-python@v6
        with: {python-version: "3.15"}
      - run: pip install --no-deps --require-hashes "$SKEP_WHEEL#sha256=$SKEP_SHA256"
      - run: pip install h11==0.16.0 msgspec==0.23.0 pyyaml==6.0.5 wsproto==1.3.2
      - run: skep login "$CLUSTER" --ca-fingerprint "$CA_FINGERPRINT" --provider github --use
      - run: skep deploy --env staging --prune --queue --markdown "$GITHUB_STEP_SUMMARY"

  production:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    environment: production
    concurrency: production
    permissions: {contents: read, id-token: write}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: actions/setup-python@v6
        with: {python-version: "3.15"}
      - run: pip install --no-deps --require-hashes "$SKEP_WHEEL#sha256=$SKEP_SHA256"
      - run: pip install h11==0.16.0 msgspec==0.23.0 pyyaml==6.0.5 wsproto==1.3.2
      - run: skep login "$CLUSTER" --ca-fingerprint "$CA_FINGERPRINT" --provider github --use
      - run: >-
          skep deploy --env production --from staging --prune --queue --until-paused
          --message "$GITHUB_REF_NAME" --markdown "$GITHUB_STEP_SUMMARY"
