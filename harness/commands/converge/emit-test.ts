import { existsSync, rmSync, writeFileSync } from "node:fs";
import { dirname, relative, sep } from "node:path";
import { plural } from "../../../reports/format.ts";
import type { ConvergeRun } from "../../converge/crdt-run.ts";
import type { CrdtRef } from "../../converge/plan.ts";
import { type AnyContent, contentOf, formatReplayFile } from "../../converge/replay-file.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { withSecretPlaceholdersInText } from "../../core/secrets.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { keepFirstFailurePerCause } from "../../results/converge-causes.ts";
import { writeAtomically } from "../../results/store.ts";
import {
  findTestRunner,
  formatTestFile,
  type RegressionTest,
  runsAsCommonJs,
  type TestFile,
} from "../regression-test.ts";

/** The alternative that the error message suggests if the test file cannot be written. */
const ELSEWHERE = "another file with --emit-test";

/**
 * Checks before a run that the `--emit-test` file can be created.
 * @throws UsageError if the file exists, because it may contain the user's edits
 * @throws StorageError if the file cannot be written
 */
export function checkTestFileCreatable(path: string | undefined): void {
  if (path === undefined) return;
  if (existsSync(path)) {
    throw new UsageError(`--emit-test: ${path} already exists and will not be overwritten. Choose a new file name.`, {
      code: "FILE_EXISTS",
    });
  }
  if (!existsSync(dirname(path))) return;
  withStorageErrors(path, () => writeFileSync(path, "", { flag: "wx" }), ELSEWHERE);
  rmSync(path);
}

/**
 * Writes a regression test for the first counterexample of each data type and cause. Returns a status message for the
 * user.
 * @param path the test file's absolute path
 */
export function writeRegressionTests(
  path: string,
  { crdts, files, status }: ConvergeRun,
  refs: readonly CrdtRef[],
  cwd: string,
): string {
  const testFile = { name: path, runner: findTestRunner(cwd, dirname(path)) };
  const tests = crdts.flatMap(({ name, failures }) => {
    const module = userModulePath(refs.find((ref) => ref.name === name));
    const place = module === undefined ? undefined : generateModulePathCode(module, testFile);
    return keepFirstFailurePerCause(failures).flatMap(({ file, steps }) =>
      file === undefined ? [] : makeReplicaRegressionTest(contentOf(files[file]!, file), steps, place),
    );
  });
  if (tests.length === 0)
    return `${status === "failed" ? "No failure is reproducible" : "Nothing failed"}, so ${path} was not written.\n`;
  const write = () => {
    makeFolders(dirname(path));
    writeAtomically(path, withSecretPlaceholdersInText(formatTestFile(testFile, tests)));
  };
  withStorageErrors(path, write, ELSEWHERE);
  return `${path}: ${plural(tests.length, "test")} for ${testFile.runner}.\n`;
}

/** The path of a user's module. Undefined for a built-in data type. */
export function userModulePath(ref: CrdtRef | undefined): string | undefined {
  return ref === undefined || ref.path.startsWith(resolveDistFile("workloads")) ? undefined : ref.path;
}

/**
 * JavaScript source for the path of a user's CRDT module, so that a generated test finds it from any working directory.
 */
interface ModulePathCode extends Pick<RegressionTest, "imports"> {
  code: string;
}

export function generateModulePathCode(module: string, file: TestFile): ModulePathCode {
  const parts = relative(dirname(file.name), module).split(sep);
  if (runsAsCommonJs(file))
    return { imports: { "node:path": ["resolve"] }, code: `resolve(__dirname, ${JSON.stringify(parts.join("/"))})` };
  const way = parts.map(encodeURIComponent).join("/");
  const url = JSON.stringify(way.startsWith(".") ? way : `./${way}`);
  return { imports: { "node:url": ["fileURLToPath"] }, code: `fileURLToPath(new URL(${url}, import.meta.url))` };
}

const PLACEHOLDER = "the module under test";

/**
 * Generates a regression test that replays a CRDT counterexample, and fails until the bug is fixed.
 * @param place the path expression of the user's module. Absent for a built-in data type
 */
export function makeReplicaRegressionTest(
  counterexample: AnyContent,
  steps: readonly { text: string }[],
  place?: ModulePathCode,
): RegressionTest {
  const { crdt, oracle, seed, index, expected, actual } = counterexample;
  const text = formatReplayFile(
    place ? { ...counterexample, crdt: { ...crdt, argument: PLACEHOLDER } } : counterexample,
  );
  const literal = place ? text.replace(`"${PLACEHOLDER}"`, () => place.code) : text;
  return {
    title: `${crdt.name}: no ${oracle} in schedule ${index} of seed ${seed}`,
    comment: [
      `${oracle} in ${crdt.name}, found by seed ${seed} in schedule ${index}:`,
      ...steps.map((step, at) => `${at + 1}. ${step.text}`),
      `expected: ${expected}`,
      `actual:   ${actual}`,
    ],
    timeoutMs: 60_000,
    imports: { ...place?.imports, holdfast: ["replay"] },
    body: `const { message } = await replay(${literal.trimEnd()});\nif (message !== undefined) throw new Error(message);`,
  };
}
