import { stripVTControlCharacters } from "node:util";

/** A page of the documentation as a test sees it: files to write down, and commands to run, in the order of the page. */
export interface Page {
  /** Blocks of code whose first line is a comment with a file name. A later block with the same name replaces the file from its line on. */
  files: readonly { name: string; contents: string; line: number }[];
  commands: readonly DocumentedCommand[];
}

/** A line of a `sh` block, with what the comment before the block says about testing it. */
export interface DocumentedCommand {
  /** As a reader would paste it. */
  written: string;
  line: number;
  directives: Directives;
  /** The `console` block that follows its `sh` block, if it is the last command there. */
  sample?: string;
}

/**
 * `<!-- test: ... -->` before a block, or `<!-- test page: ... -->` for the whole page; several are separated by `;`:
 * - `exit 1`: the exit code that is expected instead of 0
 * - `env HARNESS_DRY_RUN=true`, `replace "10m" with "1s"`: what shortens it; not in `npm run soak:docs`
 * - `soak exit 1`: the exit code there, where a run ends with its verdict
 * - `before "npx harness ..."`: what has to be there already, run before the block
 * - `fixture NAME`: copies test/fixtures/documentation/NAME, and runs its setup.sh before the block
 * - `skip because ...`: never run, and why
 */
export interface Directives {
  exit: number;
  soakExit?: number;
  before?: string;
  fixture?: string;
  env: Readonly<Record<string, string>>;
  replace: readonly (readonly [from: string, to: string])[];
  skip?: string;
}

const fence = /^(?:<!-- test: (?<directives>.*?) -->\n+)?```(?<language>[\w-]*)\n(?<body>[\s\S]*?)^```$/gm;
const pageDirective = /^<!-- test page: (.*?) -->$/m;
const fileName = /^(?:\/\/|#|--) (?<name>[\w./-]+\.(?:ts|mts|js|mjs|cjs|json|ya?ml|py|sql|txt))\s*$/;

/** Throws for a directive that nobody understands. */
export function readPage(markdown: string): Page {
  const ofPage = pageDirective.exec(markdown)?.[1];
  const files: Page["files"][number][] = [];
  const commands: DocumentedCommand[] = [];
  for (const match of markdown.matchAll(fence)) {
    const { directives, language = "", body = "" } = match.groups as Record<string, string | undefined>;
    const name = fileName.exec(body.split("\n", 1)[0] ?? "")?.groups?.name;
    const line = markdown.slice(0, match.index).split("\n").length;
    if (language !== "sh" && name !== undefined) files.push({ name, contents: body, line });
    if (language === "console") {
      const last = commands.at(-1);
      if (!last || last.sample !== undefined) throw new Error(`this sample output follows no command:\n${body}`);
      last.sample = body;
    }
    if (language !== "sh") continue;
    const parsed = parseDirectives([ofPage, directives].filter((text) => text !== undefined).join("; "));
    const { before: _before, fixture: _fixture, ...rest } = parsed;
    for (const [index, written] of linesOf(body).entries()) {
      commands.push({ written, line, directives: index === 0 ? parsed : rest });
    }
  }
  return { files, commands };
}

/** Commands that stand in a block of no language, and are therefore not run. */
export function unmarkedCommands(markdown: string): string[] {
  return [...markdown.matchAll(fence)]
    .filter(({ groups }) => groups?.language === "")
    .flatMap(({ groups }) => linesOf(groups?.body ?? ""))
    .filter((line) => /^(npx harness|harness|HARNESS_\w+=) /.test(line));
}

/** The command as a test runs it. */
export function shortened({ written, directives: { replace } }: DocumentedCommand): string {
  return replace.reduce((text, [from, to]) => text.replaceAll(from, to), written);
}

/**
 * The lines of a sample that the real output does not have in this order. Figures, ids and line breaks differ from run to run, and
 * do not count. `...` stands for anything.
 */
export function missingFrom(output: string, sample: string): string[] {
  const real = shapeOf(output);
  let from = 0;
  return sample
    .split(/\n|\.\.\./)
    .filter((line) => shapeOf(line) !== "")
    .filter((line) => {
      const at = real.indexOf(shapeOf(line), from);
      if (at >= 0) from = at + shapeOf(line).length;
      return at < 0;
    });
}

const shapeOf = (text: string): string =>
  stripVTControlCharacters(text)
    .replace(/\d{8}T\d{6}Z-\w+/g, "0")
    .replace(/\d+ min (?=\d+ s\b)/g, "")
    .replace(/\d[\d,.]*( (µs|ms|s|min)\b)?/g, "0")
    .replace(/[\s─]+/g, " ")
    .trim();

function linesOf(body: string): string[] {
  return body
    .replaceAll("\\\n", " ")
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"));
}

function parseDirectives(text: string): Directives {
  const directives: { -readonly [Key in keyof Directives]: Directives[Key] } = { exit: 0, env: {}, replace: [] };
  for (const one of text.split(";").map((part) => part.trim())) {
    if (one === "") continue;
    const [word = "", rest = ""] = [/^\w+/.exec(one)?.[0], one.replace(/^\w+\s*/, "")];
    const replaced = /^"(.*)" with "(.*)"$/.exec(rest);
    const assigned = /^([A-Z_]+)=(.*)$/.exec(rest);
    const soak = /^exit (\d+)$/.exec(rest)?.[1];
    if (word === "exit" && /^\d+$/.test(rest)) directives.exit = Number(rest);
    else if (word === "soak" && soak !== undefined) directives.soakExit = Number(soak);
    else if (word === "env" && assigned) directives.env = { ...directives.env, [assigned[1] ?? ""]: assigned[2] ?? "" };
    else if (word === "replace" && replaced) {
      directives.replace = [...directives.replace, [replaced[1] ?? "", replaced[2] ?? ""]];
    } else if (word === "before" && /^".*"$/.test(rest)) directives.before = rest.slice(1, -1);
    else if (word === "fixture" && /^[\w-]+$/.test(rest)) directives.fixture = rest;
    else if (word === "skip" && /^because .{10,}/.test(rest)) directives.skip = rest.replace(/^because /, "");
    else throw new Error(`the documentation has a test directive that is not understood: ${one}`);
  }
  return directives;
}
