name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - id: prepare
        uses: ./.github/actions/prepare
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run --strict
      - run: sudo chown -R "$USER" ~/.cargo ~/.cache
      # Pull requests start from the build of main. Builds of their own would evict it.
      - if: github.ref == 'refs/heads/main' && steps.prepare.outputs.is-cached != 'true'
        uses: actions/cache/save@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.cache/ozonide-ci
          key: ${{ steps.prepare.outputs.cache-key }}
