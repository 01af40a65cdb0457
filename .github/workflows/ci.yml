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
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install
      # The fault and deployment tests need root for loop devices and namespaces.
      - run: |
          sudo git config --system --add safe.directory "$PWD"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install
      - uses: mamba-org/setup-micromamba@v2
      - run: tools/package archive deb image
      - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring
      - run: sudo tests/run tests/deploy/test_packages.py
      - run: docker compose -f deploy/compose/ha/compose.yaml up --wait
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: |
            target/package/*.tar.gz
            target/package/*.deb
            target/package/SHA256SUMS
