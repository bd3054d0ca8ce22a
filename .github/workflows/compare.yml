# What a change does to the lock and to convergence. Base and head are built on one machine and run in turns, since only
# pairs of rounds can tell a regression from the weather; correctness is held against the base branch's last result.
# Everything that this does runs anywhere: npm run ci:compare -- --base DIR --baseline DIR
name: compare
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
  actions: read
concurrency:
  group: compare-${{ github.ref }}
  cancel-in-progress: true
jobs:
  compare:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      # Of a pull request the branch that it goes to, of a push what was there before.
      BASE_BRANCH: ${{ github.base_ref || github.ref_name }}
      BASE_COMMIT: ${{ github.event.pull_request.base.sha || github.event.before }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - name: Build the head
        run: npm ci
      - name: Build the base
        run: |
          git cat-file -e "$BASE_COMMIT^{commit}" || BASE_COMMIT=$(git rev-parse -q --verify HEAD~1 || git rev-parse HEAD)
          git worktree add "$RUNNER_TEMP/base" "$BASE_COMMIT"
          cd "$RUNNER_TEMP/base" && npm ci
      - name: The base branch's last results
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          run=$(gh run list --workflow compare.yml --branch "$BASE_BRANCH" --status success --limit 1 --json databaseId --jq '.[0].databaseId')
          if [ -n "$run" ]; then gh run download "$run" --name baseline --dir baseline || true; fi
      - name: Compare
        # A shared runner is rarely quiet enough to rule out a slowdown of 5%.
        run: npm run ci:compare -- --base "$RUNNER_TEMP/base" --baseline baseline --out ci-results --allow-inconclusive
      - name: The report, one HTML file
        if: always()
        uses: actions/upload-artifact@v7
        with:
          name: report
          path: ci-results/report.html
          if-no-files-found: ignore
      - name: The results that later changes are held against
        if: success()
        uses: actions/upload-artifact@v7
        with:
          name: baseline
          path: ci-results/baseline
          retention-days: 90
