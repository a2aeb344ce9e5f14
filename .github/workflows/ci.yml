# Each job runs some stages of .ci/run, which installs what they need.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  stages:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        stages:
          - format clippy scripts workflow rustdoc api packages
          - test slow browser
          - proof conform results kafka tutorial
          - mutants
    steps:
      - uses: actions/checkout@v4
        with:
          # The `api` stage compares the public API with that of an earlier commit.
          fetch-depth: 0
          persist-credentials: false
      # A newer clippy has more lints, and cargo-semver-checks reads only some versions of rustdoc.
      - run: rustup default 1.95.0
      - run: .ci/run ${{ matrix.stages }}
