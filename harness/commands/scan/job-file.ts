// Writes the template of a file that creates one job through the project's own code. Only its maintainer knows which
// rows a job needs, so the template fails until it has been filled in.
import { relative } from "node:path";
import { formatImport, listExports } from "./exports.ts";
import { formatTemplate, JAVASCRIPT, locate, type Package, type SourceFile } from "./project.ts";
import { formatRun } from "./start-command.ts";
import { isFunction, nameOf, parseSource, type SyntaxNode } from "./syntax.ts";

/** A call that adds a job to a queue. `offset` is its position in the file's text. */
export interface AddCall {
  file: SourceFile;
  offset: number;
}

const TODO = '"TODO: store the rows that the job reads, and then add the job."';
const PURPOSE = "Creates one job, as the application does. Each job gets its own id, for values that must be unique.";

const OTHER_LANGUAGES = {
  py: { runner: "python", lines: ["import sys", "id = sys.argv[1]", `sys.exit(${TODO})`] },
  rb: { runner: "bundle exec ruby", lines: ["id = ARGV[0]", `abort ${TODO}`] },
};

/** Matches code that waits for something, or that begins an inner function. */
const OTHER_WORK = /\bawait\b.*[;\n]|=>|\bfunction\b/;

/** The exported function that begins with this call. One that first does other work may be a handler or a server. */
const findExportedCaller = ({ file, offset }: AddCall) =>
  listExports(parseSource(file.text, file.path) ?? { type: "Program", body: [] }).find(
    ({ value }) =>
      isFunction(value) &&
      value.start <= offset &&
      offset < value.end &&
      !OTHER_WORK.test(file.text.slice(value.body?.start, offset)),
  );

/** The value of `--start`, and the note with its file. @param owner the package in whose folder the command runs */
export function suggestJobFile(worker: SourceFile, adds: readonly AddCall[], owner: Package) {
  const isNode = JAVASCRIPT.test(worker.name);
  const own = adds.filter(({ file }) => !/holdfast[._]job\./.test(file.name));
  const add = own.find((one) => isNode && findExportedCaller(one)) ?? own[0];
  const path = relative(owner.folder, (add?.file ?? worker).path);
  const comments = [PURPOSE];
  if (add)
    comments.push(`The application adds it in ${path}:${add.file.text.slice(0, add.offset).split("\n").length}.`);
  const suggest = (name: string, command: string, lines: readonly string[]) => ({
    start: `${command} {id}`,
    note: formatTemplate(`First save this as ${locate(name, owner)}, and replace its TODO line:`, lines),
  });
  if (!isNode) {
    const extension = worker.name.endsWith(".py") ? "py" : "rb";
    const { runner, lines } = OTHER_LANGUAGES[extension];
    const name = `holdfast_job.${extension}`;
    return suggest(name, `${runner} ${name}`, [...comments.map((text) => `# ${text}`), ...lines]);
  }
  const caller = add && findExportedCaller(add);
  const parameters = caller?.value.params.map((node: SyntaxNode) => nameOf(node) ?? "data").join(", ");
  const name = `holdfast.job.${/tsx?$/.test(path) ? "ts" : "mjs"}`;
  return suggest(name, formatRun({ name }, owner), [
    ...comments.map((text) => `// ${text}`),
    ...(caller ? [formatImport(caller, path, "enqueue")] : []),
    // TypeScript that is compiled to CommonJS has no top-level await.
    "async function createJob(id) {",
    `  throw new Error(${TODO});`,
    ...(caller ? [`  await ${caller.name ?? "enqueue"}(${parameters});`] : []),
    "}",
    "// Open connections would keep the process running. Await every write, or this exit drops it.",
    "createJob(process.argv[2]).then(() => process.exit());",
  ]);
}
