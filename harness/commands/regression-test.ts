// Generates regression test files for vitest, jest and node:test. Callers supply the test bodies.
import { isPackageInstalled } from "../core/installed.ts";

export type TestRunner = "vitest" | "jest" | "node:test";

/** A generated test that fails until a bug is fixed. */
export interface RegressionTest {
  title: string;
  comment: readonly string[];
  timeoutMs: number;
  /** The generated test's imports: the imported names, keyed by module. */
  imports: Readonly<Record<string, readonly string[]>>;
  /** The statements of an async function, without indentation. */
  body: string;
}

export interface TestFile {
  name: string;
  runner: TestRunner;
}

/** Finds vitest or jest if either is installed for one of these folders. Default: node:test. */
export function findTestRunner(...folders: string[]): TestRunner {
  const runners = ["vitest", "jest"] as const;
  return runners.find((runner) => folders.some((folder) => isPackageInstalled(runner, folder))) ?? "node:test";
}

/** Names a generated test in the run folder, so that test runners do not discover it until the user copies it. */
export const nameTestFile = (stem: string, runner: TestRunner): TestFile => ({
  name: `${stem}.regression.${runner === "jest" ? "js" : "mjs"}`,
  runner,
});

/** Whether a test file runs as CommonJS. That is jest's default, while vitest always uses ES modules. */
export function runsAsCommonJs({ name, runner }: TestFile): boolean {
  return runner === "jest" ? !/\.m[jt]s$/.test(name) : runner === "node:test" && name.endsWith(".cjs");
}

/** The text of a test file. The same tests give the same bytes. */
export function formatTestFile(file: TestFile, tests: readonly RegressionTest[]): string {
  const imports: RegressionTest["imports"] = Object.assign(
    // Import `test` from the test runner, except under jest, where it is a global.
    file.runner === "jest" ? {} : { [file.runner]: ["test"] },
    ...tests.map((test) => test.imports),
  );
  // TypeScript test files are transpiled, so they can use `import` even under CommonJS.
  const requires = runsAsCommonJs(file) && file.name.endsWith("js");
  const head = Object.entries(imports).map(([module, names]) =>
    requires
      ? `const { ${names.join(", ")} } = require("${module}");`
      : `import { ${names.join(", ")} } from "${module}";`,
  );
  return `${[head.join("\n"), ...tests.map((test) => formatTest(test, file.runner))].join("\n\n")}\n`;
}

function formatTest({ title, comment, timeoutMs, body }: RegressionTest, runner: TestRunner): string {
  const timeout = timeoutMs.toLocaleString("en").replaceAll(",", "_");
  const run = `async () => {\n  ${body.replaceAll("\n", "\n  ")}\n}`;
  return [
    // Replace line breaks with spaces, because they would end the generated `//` comment.
    ...comment.map((line) => `// ${line.replaceAll(/[\r\n\u2028\u2029]/g, " ")}`),
    `test(${JSON.stringify(title)}, ${runner === "jest" ? `${run}, ${timeout}` : `{ timeout: ${timeout} }, ${run}`});`,
  ].join("\n");
}

/** Generates a test body that calls `explore()` with `options` and the counterexample data in `found`. */
export function generateExploreTestBody(
  options: object,
  found: Record<string, object>,
): Pick<RegressionTest, "imports" | "body"> {
  const constants = Object.entries(found).map(([name, value]) => {
    const lines = formatFields(value, formatInLines).map((field) => `  ${field},\n`);
    return `const ${name} = {\n${lines.join("")}};\n`;
  });
  const given = [...formatFields(options), ...Object.keys(found)];
  return {
    imports: { holdfast: ["explore"], "holdfast/assert": ["assertHolds"] },
    body: `${constants.join("")}assertHolds(await explore({ ${given.join(", ")} }));`,
  };
}

function formatFields(object: object, formatValue: (value: unknown) => string = JSON.stringify): string[] {
  return Object.entries(object).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}: ${formatValue(value)}`,
  );
}

/** Formats a value as JavaScript source, with one array item per line. */
function formatInLines(value: unknown): string {
  if (!Array.isArray(value) || value.length === 0) return JSON.stringify(value);
  const formatItem = (item: unknown): string =>
    typeof item === "object" && item !== null ? `{ ${formatFields(item).join(", ")} }` : JSON.stringify(item);
  return `[\n${value.map((item) => `    ${formatItem(item)},\n`).join("")}  ]`;
}
