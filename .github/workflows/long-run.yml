name: Long run

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency: long-run

env:
  # What one night hands to the next.
  STATE: |
    ~/.cache/ozonide-ci/long-run.json
    ~/.cache/ozonide-ci/releases/*/ozone

jobs:
  long-run:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          # The last release is built from the history.
          fetch-depth: 0
      - uses: actions/checkout@v4
        with:
          repository: ceph/s3-tests
          ref: 8f0ae7b404a3a2fcf7038bf1e6bf29544fe9b6a3
          path: target/s3-tests
      - uses: ./.github/actions/prepare
      - run: sudo apt-get update && sudo apt-get install -y debian-archive-keyring lintian
      - uses: actions/cache/restore@v4
        with:
          path: ${{ env.STATE }}
          key: long-run-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: long-run-
      # Exit code 75 means that nothing has failed or skipped, and that the next night continues.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "S3TESTS=$PWD/target/s3-tests" .ci/run --long --again --minutes 240 || [ $? = 75 ]
        timeout-minutes: 340
      - if: always()
        uses: actions/cache/save@v4
        with:
          path: ${{ env.STATE }}
          key: long-run-${{ github.run_id }}-${{ github.run_attempt }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: ~/.cache/ozonide-ci/logs
          include-hidden-files: true
