// The workflow for GitHub that `harness init --ci` writes.
import { posix } from "node:path";
import { stringify } from "yaml";
import { joinWithAnd } from "../../../reports/format.ts";
import type { Template } from "../../commands/templates/templates.ts";
import { shellLiteral } from "../../core/config/option.ts";
import { mapJsonStrings } from "../../core/secrets.ts";
import { sum } from "../../statistics/sums.ts";
import { MINUTE_MS } from "./fit-run.ts";
import { type LanguageSetup, planLanguageSetup } from "./lock-languages.ts";
import type { MissingPackage, Project } from "./project.ts";
import { planRedisSetup } from "./redis-setup.ts";
import { listVariables, type Subject } from "./subjects.ts";
import { EVERYTHING_BUT_DOCS } from "./watched-files.ts";

/**
 * The steps are built with marks for Holdfast's command and for the start of an expression. No argument or path can
 * contain a NUL, so `resolveMarks` can tell them from the user's text.
 */
const HARNESS = "\0harness";
const EXPRESSION_START = "\0{{";
/** The reporter `markdown` writes the job summary. */
const REPORTS = "--reporter terminal,html,markdown,github";
const EVEN_AFTER_FAILURE = "success() || failure()";
const ALLOW_NAMESPACES = {
  name: "Allow the sandbox's namespaces",
  run: "sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0",
};

const expression = (text: string): string => `${EXPRESSION_START} ${text} }}`;
const script = (...lines: (string | undefined)[]): string => `${lines.filter(Boolean).join("\n")}\n`;
const runHarness = (command: string, more: string, { program }: Subject): string =>
  `${HARNESS} ${command} ${more} ${program}`.trim();

/** GitHub refuses a secret whose name begins with `GITHUB_` or with a digit. The variable keeps its name. */
const nameSecret = (variable: string): string => (/^(GITHUB_|\d)/i.test(variable) ? `APP_${variable}` : variable);

export function makeWorkflow(subjects: readonly Subject[], project: Project): Template {
  const { folder, branch } = project;
  const variables = [...new Set(subjects.flatMap(({ gate, program }) => listVariables(`${gate} ${program}`)))];
  const env = Object.fromEntries(variables.map((name) => [name, expression(`secrets.${nameSecret(name)}`)]));
  const languages = new Set(subjects.flatMap((subject) => subject.languages ?? []));
  const setups = [...languages].map((language) => planLanguageSetup(language, project));
  const redis = planRedisSetup(subjects);
  const first = [...[...setups, redis].flatMap(({ steps }) => steps), ALLOW_NAMESPACES];
  const gateMs = sum(subjects, (subject) => subject.gateMs ?? 0);
  const nightMs = sum(
    subjects.flatMap(({ nightly }) => nightly),
    ({ estimateMs = 0 }) => estimateMs,
  );
  const compared = subjects.filter(({ hasNoMeasurements }) => !hasNoMeasurements);
  const workflow = {
    name: folder === "." ? "Holdfast" : `Holdfast (${folder})`,
    on: { pull_request: {}, push: { branches: [branch] }, schedule: [{ cron: "17 3 * * *" }], workflow_dispatch: {} },
    permissions: { contents: "read" },
    ...(variables.length > 0 && { env }),
    ...(folder !== "." && { defaults: { run: { "working-directory": folder } } }),
    jobs: {
      gate: makeJob("gate", ["pull_request", "push"], [...first, ...listGateSteps(subjects)], project, gateMs),
      ...(compared.length > 0 && {
        compare: makeJob(
          "comparison",
          ["pull_request"],
          [...first, ...listCompareSteps(compared, setups, project)],
          project,
          2 * gateMs,
        ),
      }),
      nightly: {
        // The job lists the repository's caches.
        permissions: { contents: "read", actions: "read" },
        ...makeJob(
          "nightly",
          ["schedule", "workflow_dispatch"],
          [...first, ...subjects.flatMap(listNightlySteps), ...listTrendSteps(subjects, folder)],
          project,
          nightMs,
        ),
      },
    },
  };
  return {
    path: `.github/workflows/holdfast${folder === "." ? "" : `-${folder.replace(/[^\p{L}\d]+/gu, "-")}`}.yml`,
    does: `tests ${joinWithAnd(subjects.map(({ name }) => name))} for each pull request and each night${compared.length > 0 ? ", and compares base and head" : ""}`,
    contents: stringify(resolveMarks(workflow, project), { lineWidth: 0, aliasDuplicateObjects: false }),
    notes: [
      ...(variables.length > 0 ? [`Add these secrets to the repository: ${variables.map(nameSecret).join(", ")}`] : []),
      ...subjects.flatMap((subject) => [...warnOfOutcome(subject), ...(subject.notes ?? [])]),
      ...setups.map(({ note }) => note),
      ...redis.notes,
      ...project.missingPackages.map(describeMissingPackage),
    ],
  };
}

/**
 * GitHub evaluates `${{` even inside a script's quotes, so the user's own is written as an expression that gives this
 * text.
 */
const resolveMarks = (workflow: object, { harness }: Project): object =>
  mapJsonStrings(workflow, (text) =>
    text
      .replaceAll("${{", () => `${expression("'$'")}{{`)
      .replaceAll(EXPRESSION_START, () => "${{")
      .replaceAll(HARNESS, () => harness),
  );

const OUTCOME_WARNINGS: Readonly<Partial<Record<Subject["status"], string>>> = {
  failed: "FAILED, so the gate will fail, too. Fix the defects, or accept them with harness accept",
  unknown: "was UNKNOWN, which fails the gate with exit code 2. Follow that run's advice first",
  interrupted: "did not finish, so the gate's verdict is not known. Run the test to its end first",
};

function warnOfOutcome({ name, status }: Subject): string[] {
  const warning = OUTCOME_WARNINGS[status];
  return warning === undefined ? [] : [`Warning: the copied run of ${name} ${warning}.`];
}

function describeMissingPackage({ name, path, reason }: MissingPackage): string {
  const fix =
    reason === "ignored by git"
      ? `Commit it: git add --force ${shellLiteral(path)}`
      : "Copy its tarball (from `npm pack`) into vendor/, install it from there, and commit it.";
  return `Warning: the workflow cannot install ${name}, because ${path} is ${reason}. ${fix}`;
}

/** A job's time limit allows for its setup and a slower runner. GitHub's own limit is 360 minutes. */
const chooseTimeoutMinutes = (estimateMs: number): number =>
  Math.min(360, Math.max(60, Math.ceil((1.25 * estimateMs) / MINUTE_MS) + 30));

function makeJob(
  artifact: string,
  events: readonly string[],
  steps: readonly object[],
  project: Project,
  estimateMs: number,
): object {
  const { folder, node, install, build } = project;
  return {
    if: events.map((event) => `github.event_name == '${event}'`).join(" || "),
    "runs-on": "ubuntu-24.04",
    "timeout-minutes": chooseTimeoutMinutes(estimateMs),
    steps: [
      // The commit of a pull request is a merge, and its first parent is the base.
      { uses: "actions/checkout@v7", with: { "fetch-depth": 2 } },
      { uses: "actions/setup-node@v7", with: { ...node, "package-manager-cache": false } },
      { run: install.command, ...(install.folder !== folder && { "working-directory": install.folder }) },
      ...(build ? [{ run: build }] : []),
      ...steps,
      {
        uses: "actions/upload-artifact@v7",
        if: "always()",
        with: { name: artifact, path: posix.join(folder, "harness-results"), "if-no-files-found": "ignore" },
      },
    ],
  };
}

function listGateSteps(subjects: readonly Subject[]): object[] {
  const replayAll = script(
    "status=0",
    "for file in counterexamples/*.json; do",
    '  [ -e "$file" ] || continue',
    "  # Exit code 2 only warns: after a fix, a saved schedule may no longer apply. The next step searches again.",
    `  ${HARNESS} replay "$file" ${REPORTS} || [ "$?" = 2 ] || status=1`,
    "done",
    'exit "$status"',
  );
  return [
    { name: "Replay the saved counterexamples", run: replayAll },
    ...subjects.map((subject) => ({
      name: `Test ${subject.name} with a fixed seed`,
      if: EVEN_AFTER_FAILURE,
      run: runHarness(subject.gate, REPORTS, subject),
    })),
  ];
}

const listNightlySteps = (subject: Subject): object[] =>
  subject.nightly.map(({ name, command }) => ({
    name,
    if: EVEN_AFTER_FAILURE,
    run: runHarness(command, REPORTS, subject),
  }));

const KEPT_NIGHTLY_RESULTS = 30;

/** Prints a line, and adds it to the job summary. */
const announce = (text: string): string => `echo "${text}" | tee -a "\${GITHUB_STEP_SUMMARY:-/dev/null}"`;

/** Keeps the nightly results in GitHub's cache, and judges the newest against the earlier ones. */
function listTrendSteps(subjects: readonly Subject[], folder: string): object[] {
  // A service has several nightly runs, and each already fails on any finding.
  const followed = subjects.filter(({ id }) => id !== "app");
  if (followed.length === 0) return [];
  const path = `${expression("runner.temp")}/history`;
  // A cache cannot be changed, so each run saves a new one. The prefix restores the newest.
  const prefix = `holdfast-history-${folder.replace(/\W+/g, "_")}-`;
  const key = `${prefix}${expression("github.run_id")}-${expression("github.run_attempt")}`;
  const judge = ({ id, name }: Subject) =>
    script(
      `history="$RUNNER_TEMP/history/${id}"`,
      'mkdir -p "$history"',
      `for run in harness-results/${id}-*/; do`,
      "  # A run that stored no result has already failed its own step.",
      '  [ -f "$run/result.json" ] || exit 0',
      '  cp "$run/result.json" "$history/$(basename "$run").json"',
      "done",
      'set -- "$history"/*.json',
      `while [ "$#" -gt ${KEPT_NIGHTLY_RESULTS} ]; do rm "$1"; shift; done`,
      'if [ "$#" -lt 3 ]; then',
      `  ${announce(`A trend of ${name} needs three runs, and has $#.`)}`,
      "  exit 0",
      "fi",
      "# A noisy night blocks nothing, because the next night is judged against the same history.",
      "status=0",
      `${HARNESS} compare "$@" --allow-inconclusive ${REPORTS} 2> "$RUNNER_TEMP/trend.log" || status=$?`,
      `if [ "$status" = 64 ] && grep -q "not comparable" "$RUNNER_TEMP/trend.log"; then`,
      '  while [ "$#" -gt 1 ]; do rm "$1"; shift; done',
      `  ${announce(`The options or versions have changed, so a new history of ${name} begins with this run.`)}`,
      "  exit 0",
      "fi",
      'cat "$RUNNER_TEMP/trend.log" >&2',
      'exit "$status"',
    );
  // The restore step reports a failed download as a miss. Saving then would hide all earlier results.
  const decideOnSaving = script(
    `if [ -n "$RESTORED" ] || [ "$(gh cache list --key ${prefix} --ref "$GITHUB_REF" --json id --jq length)" = 0 ]; then`,
    '  echo "save=true" >> "$GITHUB_OUTPUT"',
    "else",
    `  ${announce(`The history was not restored, so this run is not added to it. If that repeats, delete the caches ${prefix}*.`)}`,
    "fi",
  );
  return [
    {
      id: "restore",
      uses: "actions/cache/restore@v6",
      if: EVEN_AFTER_FAILURE,
      with: { path, key, "restore-keys": prefix },
    },
    {
      id: "history",
      name: "Check that the history is complete",
      if: EVEN_AFTER_FAILURE,
      env: { RESTORED: expression("steps.restore.outputs.cache-matched-key"), GH_TOKEN: expression("github.token") },
      run: decideOnSaving,
    },
    ...followed.map((subject) => ({
      name: `Judge the trend of ${subject.name}`,
      if: EVEN_AFTER_FAILURE,
      run: judge(subject),
    })),
    { uses: "actions/cache/save@v6", if: `(${EVEN_AFTER_FAILURE}) && steps.history.outputs.save`, with: { path, key } },
  ];
}

/** The base has a checkout and packages of its own, so that a new version of a dependency counts as a change. */
function listCompareSteps(
  subjects: readonly Subject[],
  setups: readonly LanguageSetup[],
  { folder, install, build }: Project,
): object[] {
  const inBase = (path: string) => `"$RUNNER_TEMP"/${shellLiteral(posix.join("base", path))}`;
  const prepare = script(
    exitIfUnchanged(subjects),
    `git worktree add --detach ${inBase(".")} HEAD^1`,
    `[ -d ${inBase(folder)} ] || exit 0`,
    `cd ${inBase(install.folder)}`,
    install.command,
    build && `cd ${inBase(folder)}`,
    build,
    ...setups.map(
      ({ inBase: one }) => one && `cd ${inBase(one.folder)}\nif [ -f ${one.manifest} ]; then ${one.install}; fi`,
    ),
  );
  const compare = (subject: Subject) => {
    const runSide = (side: string) =>
      runHarness(subject.compared ?? subject.gate, `--reporter terminal,html --out "$out/${side}"`, subject);
    return script(
      exitIfUnchanged([subject]),
      `out="$PWD/harness-results/${subject.id}"`,
      "# Either run may fail. The comparison sets the exit code.",
      `(cd ${inBase(folder)} && ${runSide("base")}) || true`,
      `${runSide("head")} || true`,
      'cp "$out/head/latest/report.html" "$out/head.html"',
      'if ! cp "$out/base/latest/report.html" "$out/base.html"; then',
      `  ${announce(`The base cannot test ${subject.name}, so nothing was compared.`)}`,
      "  exit 0",
      "fi",
      "# If noise leaves the reports unclear, --settle runs both versions again, interleaved, and uses that verdict.",
      `${HARNESS} compare harness-results/${subject.id}/base.html harness-results/${subject.id}/head.html --settle ${inBase(folder)} --out harness-results ${REPORTS}`,
    );
  };
  return [
    { name: "Prepare the base", run: prepare },
    ...subjects.map((subject) => ({
      name: `Compare the reports of ${subject.name}`,
      if: EVEN_AFTER_FAILURE,
      run: compare(subject),
    })),
  ];
}

/** Ends a step early if the pull request changed nothing that could affect these subjects. */
function exitIfUnchanged(subjects: readonly Subject[]): string {
  const checks = subjects.map(
    ({ watched = EVERYTHING_BUT_DOCS }) => `git diff --quiet HEAD^1 HEAD -- ${watched.map(shellLiteral).join(" ")}`,
  );
  return `if ${[...new Set(checks)].join(" && ")}; then
  echo "No watched file changed, so there is nothing to compare."
  exit 0
fi`;
}
