# The tests, as .ci/run does them anywhere.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        part: [quick, gate 1/2, gate 2/2, platforms]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
          cache-dependency-path: "**/package-lock.json"
      # The newest Redis and PostgreSQL come from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        if: matrix.part == 'platforms'
      # The tests of the private network need user namespaces.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: .ci/run ${{ matrix.part }}
  # The README's two commands.
  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: brew install redis
      - run: npm ci && npx harness lock --workers 4 --rate 1200
      - run: npm test
  # The long tier, which .ci/run does not run: real clocks and exhaustive searches.
  long:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
          cache-dependency-path: "**/package-lock.json"
      - run: npm ci
      - run: npm run install:tools
      - run: .ci/install-packages
      # The tests of the private network need user namespaces.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: npm run test:long -- --shard ${{ matrix.shard }}/${{ strategy.job-total }}
  # The checks find every lock that is broken on purpose, on real processes.
  self-test:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      - run: npx --no-install harness matrix --self-test
