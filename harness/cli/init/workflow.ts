// The workflow for GitHub that `harness init --ci` writes.
import { posix } from "node:path";
import { stringify } from "yaml";
import { joinWithAnd } from "../../../reports/format.ts";
import type { Template } from "../../commands/templates/templates.ts";
import { shellLiteral } from "../../core/config/option.ts";
import { mapJsonStrings } from "../../core/secrets.ts";
import { type LanguageSetup, planLanguageSetup } from "./lock-languages.ts";
import type { MissingPackage, Project } from "./project.ts";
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
  const first = [...setups.flatMap(({ steps }) => steps), ALLOW_NAMESPACES];
  const compared = subjects.filter(({ hasNoMeasurements }) => !hasNoMeasurements);
  const workflow = {
    name: folder === "." ? "Holdfast" : `Holdfast (${folder})`,
    on: { pull_request: {}, push: { branches: [branch] }, schedule: [{ cron: "17 3 * * *" }], workflow_dispatch: {} },
    permissions: { contents: "read" },
    ...(variables.length > 0 && { env }),
    ...(folder !== "." && { defaults: { run: { "working-directory": folder } } }),
    jobs: {
      gate: makeJob("gate", ["pull_request", "push"], [...first, ...listGateSteps(subjects)], project),
      ...(compared.length > 0 && {
        compare: makeJob(
          "comparison",
          ["pull_request"],
          [...first, ...listCompareSteps(compared, setups, project)],
          project,
        ),
      }),
      nightly: makeJob(
        "nightly",
        ["schedule", "workflow_dispatch"],
        [...first, ...subjects.flatMap(listNightlySteps), ...listTrendSteps(subjects, folder)],
        project,
      ),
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

function makeJob(artifact: string, events: readonly string[], steps: readonly object[], project: Project): object {
  const { folder, node, install, build } = project;
  return {
    if: events.map((event) => `github.event_name == '${event}'`).join(" || "),
    "runs-on": "ubuntu-24.04",
    "timeout-minutes": 60,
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
      `for run in harness-results/${id}-*/; do cp "$run/result.json" "$history/$(basename "$run").json"; done`,
      `ls -r "$history"/*.json | tail -n +${KEPT_NIGHTLY_RESULTS + 1} | while read -r old; do rm "$old"; done`,
      'set -- "$history"/*.json',
      'if [ "$#" -lt 3 ]; then',
      `  echo "A trend of ${name} needs three runs, and has $#." | tee -a "\${GITHUB_STEP_SUMMARY:-/dev/null}"`,
      "  exit 0",
      "fi",
      "# A noisy night blocks nothing, because the next night is judged against the same history.",
      `${HARNESS} compare "$@" --allow-inconclusive ${REPORTS}`,
    );
  return [
    { uses: "actions/cache/restore@v5", if: EVEN_AFTER_FAILURE, with: { path, key, "restore-keys": prefix } },
    ...followed.map((subject) => ({
      name: `Judge the trend of ${subject.name}`,
      if: EVEN_AFTER_FAILURE,
      run: judge(subject),
    })),
    { uses: "actions/cache/save@v5", if: EVEN_AFTER_FAILURE, with: { path, key } },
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
      `  echo "The base cannot test ${subject.name}, so nothing was compared." | tee -a "\${GITHUB_STEP_SUMMARY:-/dev/null}"`,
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
