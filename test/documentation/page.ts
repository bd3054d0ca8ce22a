import { stripVTControlCharacters } from "node:util";

/** A documentation page, parsed into the files to write and the commands to run, in page order. */
export interface Page {
  /**
   * Code blocks whose first line is a comment with a file name. A later block with the same name replaces the file from
   * that point on.
   */
  files: readonly { name: string; contents: string; line: number }[];
  commands: readonly DocumentedCommand[];
}

/** A command in a `sh` block, with the test directives from the comment before the block. */
export interface DocumentedCommand {
  /** The command exactly as a reader would paste it. */
  written: string;
  line: number;
  directives: Directives;
  /** The sample output: the `console` block after the `sh` block. Only the last command of a block has one. */
  sample?: string;
}

/**
 * Directives go in `<!-- test: ... -->` before a block, or in `<!-- test page: ... -->` for the whole page, separated
 * by `;`:
 * - `exit 1`: the expected exit code, if it is not 0
 * - `env HARNESS_DRY_RUN=true`, `replace "10m" with "1s"`: shorten the command, except in `npm run soak:docs`
 * - `soak exit 1`: the expected exit code in `npm run soak:docs`, where the command runs to its verdict
 * - `before "npx harness ..."`: a setup command to run before the block
 * - `fixture NAME`: copies test/fixtures/documentation/NAME, and runs its setup.sh before the block
 * - `skip because ...`: skips the block, and gives the reason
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

/** Parses a Markdown page. Throws on an unknown directive. */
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

/** Finds commands in code blocks that have no language tag, and are therefore not run. */
export function unmarkedCommands(markdown: string): string[] {
  return [...markdown.matchAll(fence)]
    .filter(({ groups }) => groups?.language === "")
    .flatMap(({ groups }) => linesOf(groups?.body ?? ""))
    .filter((line) => /^(npx harness|harness|HARNESS_\w+=) /.test(line));
}

/** Applies the `replace` directives to a command. */
export function shortened({ written, directives: { replace } }: DocumentedCommand): string {
  return replace.reduce((text, [from, to]) => text.replaceAll(from, to), written);
}

/**
 * Returns the lines of a sample that do not appear in the real output in the same order. Numbers, IDs and line breaks
 * are ignored, because they vary between runs. `...` matches anything.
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
