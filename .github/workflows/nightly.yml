# `.ci/run --all`, and the stages that measure or hunt.
name: Nightly

on:
  push:
    tags: ['v*']
  schedule:
    - cron: '17 3 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stages:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        stages:
          - --all
          - long
          - mutants
          - libraries benchmark
          - rustdoc advisories drivers packages tutorial
          - counts
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrades build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup default 1.100.1
      - uses: actions/setup-python@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/examples/etcd/go.mod
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - run: .ci/run ${{ matrix.stages }}
