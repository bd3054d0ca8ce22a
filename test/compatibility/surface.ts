import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { linkPackage, manifestOf, openCommand } from "./package.ts";

interface JsonSchema {
  properties?: Record<string, JsonSchema>;
  additionalProperties?: JsonSchema | boolean;
  items?: JsonSchema;
  anyOf?: JsonSchema[];
  oneOf?: JsonSchema[];
  allOf?: JsonSchema[];
  $ref?: string;
  $defs?: Record<string, JsonSchema>;
}

interface Entry {
  name: string;
  aliases?: string[];
  targets?: string[];
  parameters?: Record<string, { values?: string[] }>;
}

/** Lists every public name of a built package as sorted lines, such as `flag lock --workers`. */
export async function surfaceOf(root: string): Promise<string[]> {
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-"));
  const { run, close } = openCommand(root, cwd);
  const harness = async (...args: string[]) => (await run(...args)).stdout;
  const completions = async (...args: string[]) => (await harness("--complete", ...args)).split("\n").filter(Boolean);
  const lines = Object.keys(manifestOf(root).bin).map((name) => `bin ${name}`);
  try {
    linkPackage(root, cwd);
    lines.push(...(await exportsOf(root, cwd)), ...variablesOf(root));
    // A release without --help-all shows all options for --help.
    for (const command of (await completions("")).filter((word) => !word.startsWith("-")))
      lines.push(`command ${command}`, ...flagsIn(await harness(command, "--help", "--help-all"), command));
    for (const { name: list } of JSON.parse(await harness("list", "--json")) as Entry[])
      for (const entry of JSON.parse(await harness("list", list, "--json")) as Entry[])
        lines.push(...namesOf(entry).map((name) => `name ${list} ${name}`));
    for (const kind of await completions("", "schema")) {
      const schema: JsonSchema = JSON.parse(await harness("schema", kind));
      lines.push(
        ...fieldsOf(schema, schema, "").map((path) => `${kind === "config" ? "key" : `field ${kind}`} ${path}`),
      );
    }
  } finally {
    await close();
    rmSync(cwd, { recursive: true, force: true });
  }
  return [...new Set(lines)].sort();
}

/** Reads the environment variables from the command reference, which is generated from the options and kept current by a test. */
function variablesOf(root: string): string[] {
  const reference = readFileSync(join(root, "docs/reference/commands.md"), "utf8");
  // Releases up to 0.9.0 name every variable. Later ones name only those that are not the flag in capitals.
  return [...reference.matchAll(/^\| `(--[a-z-]+).*?` \| (?:(`HARNESS_[^|]+)|.*Variable: (.+))?/gm)].flatMap(
    ([, flag, column, named]) => {
      const regular = `HARNESS_${flag.slice(2).toUpperCase().replaceAll("-", "_")}`;
      return (column ?? named ?? regular).match(/HARNESS_\w+/g).map((name) => `variable ${name} ${flag}`);
    },
  );
}

/** Lists the flags in a help text, and the keywords that each accepts, such as `--trace auto|on|off`. */
function flagsIn(help: string, command: string): string[] {
  return [...help.matchAll(/^ {2}(--[a-z-]+)(?: ([a-z][a-z|-]*)(?= {2}|$))?/gm)].flatMap(([, flag, words]) => [
    `flag ${command} ${flag}`,
    ...(words?.split("|") ?? []).map((word) => `flag ${command} ${flag} ${word}`),
  ]);
}

function namesOf({ name, aliases = [], targets = [], parameters = {} }: Entry): string[] {
  const values = Object.entries(parameters).flatMap(([key, { values: words = [] }]) => [
    key,
    ...words.map((word) => `${key}=${word}`),
  ]);
  const inside = [...targets.map((target) => `target=${target}`), ...values];
  return [name, ...aliases, ...inside.map((part) => `${name}(${part})`)];
}

/** History events appear in many places in a result, so their fields are listed only once. The stored histories also cover them. */
const EVENTS = /\.evidence\[\]$/;

function fieldsOf(schema: JsonSchema | boolean | undefined, root: JsonSchema, path: string, refs = 0): string[] {
  if (typeof schema !== "object" || refs > 3) return [];
  if (EVENTS.test(path) && path !== ".findings[].evidence[]") return [];
  if (schema.$ref) return fieldsOf(root.$defs?.[schema.$ref.replace("#/$defs/", "")], root, path, refs + 1);
  const { properties = {}, anyOf = [], oneOf = [], allOf = [] } = schema;
  return [
    ...Object.entries(properties).flatMap(([key, inner]) => [
      `${path}.${key}`,
      ...fieldsOf(inner, root, `${path}.${key}`, refs),
    ]),
    ...fieldsOf(schema.items, root, `${path}[]`, refs),
    ...fieldsOf(schema.additionalProperties, root, `${path}.*`, refs),
    ...[...anyOf, ...oneOf, ...allOf].flatMap((inner) => fieldsOf(inner, root, path, refs)),
  ];
}

async function exportsOf(root: string, cwd: string): Promise<string[]> {
  const entries = Object.entries<object>(manifestOf(root).exports).filter(([path]) => path !== "./package.json");
  // An entry point without a `require` condition can be loaded only inside its test runner.
  const loadable = entries.filter(([, ways]) => "require" in ways).map(([path]) => join("holdfast", path));
  const program = `for (const name of ${JSON.stringify(loadable)})
    for (const [how, exports] of [["import", await import(name)], ["require", require(name)]])
      for (const [key, value] of Object.entries(exports)) console.log(how, name, key, typeof value);`;
  const { stdout } = await execa("node", ["--input-type=commonjs", "-e", `(async () => { ${program} })()`], { cwd });
  return [...entries.map(([path]) => `entry ${path}`), ...stdout.split("\n")];
}
