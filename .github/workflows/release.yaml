# Builds the release of a tag, and keeps dist/ as the run's artifact. CONTRIBUTING.md has the settings.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    environment: release
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: sudo packaging/system_packages.sh release
      - name: Build the release
        # It refuses a tag that differs from the version.
        run: |
          umask 077
          mkdir "$RUNNER_TEMP/keys"
          printenv CHECKSUMS_KEY >"$RUNNER_TEMP/keys/checksums.key"
          printenv APT_KEY >"$RUNNER_TEMP/keys/apt.key"
          unset CHECKSUMS_KEY APT_KEY
          SKEP_RELEASE_KEYS="$RUNNER_TEMP/keys" SKEP_RELEASE_TAG="$GITHUB_REF_NAME" make release
        env:
          SKEP_RELEASE_ADDRESS: ${{ vars.SKEP_RELEASE_ADDRESS }}
          CHECKSUMS_KEY: ${{ secrets.CHECKSUMS_KEY }}
          APT_KEY: ${{ secrets.APT_KEY }}
      - uses: actions/upload-artifact@v5
        with:
          name: skep-${{ github.ref_name }}
          path: dist/
          if-no-files-found: error
          compression-level: 0
