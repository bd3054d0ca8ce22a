// Recognizes the files of `harness init` that nobody has edited, because a pass of an example says nothing about the
// project.
import { readdirSync } from "node:fs";
import { basename, extname, join, resolve } from "node:path";
import { BRIDGED_LANGUAGES } from "../../contracts/module-ref.ts";
import { readTextFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { languageBridgeFolder } from "../../lock/bridge/languages.ts";
import type { Result } from "../../results/result-schema.ts";
import { warning } from "../../verdict/warnings.ts";
import { scenarioFiles } from "./scenario.ts";
import { templates } from "./templates.ts";

/** Removes what a formatter may change. */
const normalize = (source: string): string => source.replace(/[\s;,'"()]/g, "");
const tryRead = (file: string): string => tryOr(() => readTextFile(file), "");

export function isUnchangedExample(file: string): boolean {
  const language = BRIDGED_LANGUAGES.find(({ ending }) => ending === extname(file));
  const folder = language && languageBridgeFolder(language.name);
  const examples = folder
    ? readdirSync(folder).map((name) => tryRead(join(folder, name)))
    : [...templates, ...scenarioFiles].map(({ contents }) => contents);
  const source = normalize(tryRead(file));
  return source !== "" && examples.some((example) => normalize(example) === source);
}

/** Adds a warning to a result whose run tested an example. */
export function warnOfExamples<Tested extends Result>(result: Tested, cwd: string): Tested {
  const { lock = [], crdt = [], program = [] } = result.config;
  const files = [lock, crdt, program].flat().map((text) => resolve(cwd, String(text).replace(/\(\w+=.*/s, "")));
  const names = files.filter((file) => /\.([cm]?[jt]s|py|rb|php)$/.test(file) && isUnchangedExample(file));
  if (names.length === 0) return result;
  const text = `This run tested ${names.length === 1 ? "an example" : "examples"} from harness init (${names.map((file) => basename(file)).join(", ")}), not your code. Run npx harness scan to see what can be tested in this project.`;
  return { ...result, warnings: [warning("any: example from init", text), ...result.warnings] };
}
