# The gate that every change must pass. .ci/run installs what it needs.
name: Gate

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # A newer clippy has more lints.
      - run: rustup default 1.100.1
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/examples/etcd/go.mod
      - uses: actions/setup-python@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run
