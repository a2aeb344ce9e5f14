# The counts and the upgrade test that take too long for every change.
name: Long checks

on:
  push:
    tags: ['v*']
  schedule:
    - cron: '17 3 * * 0'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds the last release.
          fetch-depth: 0
          persist-credentials: false
      - run: cargo run --release --bin conform -- results --check --long
      - run: cargo test --test server -- --ignored is_upgraded
