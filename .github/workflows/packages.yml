name: Packages

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install
      - uses: mamba-org/setup-micromamba@v2
      - run: tools/package archive deb image
      - run: sudo apt-get update && sudo apt-get install -y debootstrap debian-archive-keyring lintian
      - run: sudo tests/run tests/deploy/test_packages.py
      - run: docker compose -f deploy/compose/ha/compose.yaml up --wait
      - run: docker save ozonide | gzip >target/package/ozonide-image.tar.gz
        shell: bash
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          if-no-files-found: error
          path: |
            target/package/*.tar.gz
            target/package/*.deb
            target/package/SHA256SUMS
