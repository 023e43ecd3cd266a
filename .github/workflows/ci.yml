name: CI

on:
  push:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests install Debian packages, mount small disks and create network namespaces.
    container:
      image: node:20-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The upgrade tests check out earlier releases.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: git config --global --add safe.directory '*'
      - if: github.event_name == 'push'
        run: .ci/run
      - if: github.event_name == 'schedule'
        run: |
          .ci/run --install-only
          PATH="$PATH:$HOME/.cache/pegasus-ci/bin" npx -y deno@2.9.6 task nightly
