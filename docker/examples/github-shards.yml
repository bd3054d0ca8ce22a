# A campaign over five runners, merged into one report. Each part stores its result; the last job joins them and has the
# last word: it fails with what the whole found, and when a part is missing.
name: converge
on: [workflow_dispatch]
jobs:
  part:
    runs-on: ubuntu-latest
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with: { node-version: 26, cache: npm }
      - run: npm ci
      - run: npx --no-install harness converge --crdt document --schedules 5000000 --seed 7 --shard ${{ matrix.shard }}/5
        # A finding is the whole's to tell.
        continue-on-error: true
      - uses: actions/upload-artifact@v7
        with:
          name: part-${{ matrix.shard }}
          path: harness-results
  whole:
    needs: part
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with: { node-version: 26, cache: npm }
      - run: npm ci
      - uses: actions/download-artifact@v8
        with: { path: parts, pattern: part-* }
      - run: npx --no-install harness merge parts --reporter terminal,html,markdown,github
      - uses: actions/upload-artifact@v7
        if: always()
        with: { name: converge, path: harness-results }
