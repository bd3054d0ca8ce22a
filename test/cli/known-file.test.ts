import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { KNOWN_FINDINGS_FILE } from "../../harness/commands/config/common-options.ts";
import { addToKnownFindingsFile, readKnownFindingsFile } from "../../harness/commands/known/file.ts";
import { loadKnownFindings } from "../../harness/commands/known/option.ts";

function fileWith(content?: string | Buffer): string {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-known-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "known.yaml");
  if (content !== undefined) writeFileSync(path, content);
  return path;
}

const found = (faults, more = {}) => ({
  subject: "node a.js",
  property: "never",
  faults,
  message: "It said: no",
  ...more,
});
const edited = `# Ask Ada first
schema: harness.known/1
findings:
  - command: app # since March
    subject: node a.js
    property: 404
    faults: [reset, worker-kill + partition]
    reason: no
`;

test("the known-findings file reads back what was written, and groups a property's findings under one entry whatever their faults", () => {
  const path = fileWith();
  const findings = [
    found(["reset"]),
    found(["a", "b"]),
    found([], { property: "x: 'y' # z" }),
    found(undefined, { kind: "k" }),
  ];
  addToKnownFindingsFile(path, "app", findings, "");
  expect(readKnownFindingsFile(path)).toEqual(findings.map(({ message: _, ...key }) => ({ ...key, command: "app" })));
  expect(readFileSync(path, "utf8").match(/command:/g)).toHaveLength(3);
});

test.each([
  ["a byte order mark and CRLF", `\ufeff${edited.replaceAll("\n", "\r\n")}`],
  ["UTF-16", Buffer.from(`\ufeff${edited.replaceAll("\n", "\r\n")}`, "utf16le")],
])("appending to a known-findings file with %s keeps its comments, reasons and line endings", (_, content) => {
  const path = fileWith(content);
  addToKnownFindingsFile(path, "app", [found(["reset"])], "later");
  expect(readKnownFindingsFile(path)).toMatchObject([
    { property: "404", faults: ["reset"], reason: "no" },
    { property: "404", faults: ["worker-kill", "partition"], reason: "no" },
    { property: "never", reason: "later" },
  ]);
  const text = readFileSync(path, "utf8");
  expect(text).toMatch(/^# Ask Ada first\r\n.*# since March/s);
  expect(text).not.toMatch(/[^\r]\n/);
});

test.each(["", "# nothing yet", "schema: harness.known/1\nfindings:\n", '{"schema":"harness.known/1","findings":[]}'])(
  "the known-findings file %j is read as empty, and a finding can be added to it",
  (content) => {
    const path = fileWith(content);
    expect(readKnownFindingsFile(path)).toEqual([]);
    addToKnownFindingsFile(path, "app", [found(["reset"])], "");
    expect(readKnownFindingsFile(path)).toHaveLength(1);
  },
);

test("secrets are not written to the known-findings file", () => {
  const path = fileWith();
  addToKnownFindingsFile(
    path,
    "app",
    [found([], { subject: "node a.js redis://ada:hunter2222@db", message: "redis://ada:hunter2222@db" })],
    "",
  );
  expect(readFileSync(path, "utf8")).not.toContain("hunter2222");
});

test.each([
  ["a misspelt field, which would widen the entry", edited.replace("faults", "fault"), /findings.0.*fault/],
  ["an empty list of faults", edited.replace(/\[.*\]/, "[]"), /findings.0.faults/],
  ["a newer version", edited.replace("/1", "/2"), /harness.known\/2/],
  ["broken YAML", `${edited}  - [`, /line \d/],
])("%s is rejected, and the known-findings file is unchanged", (_, content, message) => {
  const path = fileWith(content);
  expect(() => addToKnownFindingsFile(path, "app", [found([])], "")).toThrow(message);
  expect(readFileSync(path, "utf8")).toBe(content);
});

test("a known-findings file may begin with any number of comments and blank lines", () => {
  expect(readKnownFindingsFile(fileWith(`${"# a note\n\n".repeat(500)}${edited}`))).toHaveLength(2);
});

test.each([
  ["[none]", []],
  ["[a+b]", ["a", "b"]],
  ["[none + a]", ["none", "a"]],
])("a known finding's faults %s parse as %j", (written, faults) => {
  expect(readKnownFindingsFile(fileWith(edited.replace(/\[.*\]/, written)))).toMatchObject([{ faults }]);
});

test.each(["[a +]", "[+ a]", "[a ++ b]"])(
  "the malformed fault list %s in a known-findings file is rejected",
  (written) => {
    expect(() => readKnownFindingsFile(fileWith(edited.replace(/\[.*\]/, written)))).toThrow(
      "several joined with +, as in a + b",
    );
  },
);

test("findings share a known-findings entry only if their tested program, property and kind are equal", () => {
  const path = fileWith();
  const others = [{ subject: "node b.js" }, { property: "check" }, { kind: "k" }].map((more) => found(["a"], more));
  addToKnownFindingsFile(
    path,
    "app",
    [found(["a"], { message: `${"x".repeat(201)}\nmore` }), found(["b"]), ...others],
    "",
  );
  const text = readFileSync(path, "utf8");
  expect(text.match(/command:/g)).toHaveLength(4);
  expect(text).toContain(`example: ${"x".repeat(200)}\n`);
  expect(text).not.toContain("\r");
});

test("the --known file must exist, and defaults to the one in the working directory", async () => {
  const cwd = dirname(fileWith(edited));
  const load = (known) =>
    loadKnownFindings({ values: { known }, origins: { known: { kind: "flag" } } } as never, { cwd, file: undefined });
  expect(await load(undefined)).toEqual([]);
  expect(await load("known.yaml")).toHaveLength(2);
  await expect(load("other.yaml")).rejects.toThrow("there is no file");
  writeFileSync(join(cwd, KNOWN_FINDINGS_FILE), edited);
  expect(await load(undefined)).toHaveLength(2);
  expect(await load("none")).toEqual([]);
});

test("known findings are written as YAML blocks, separated by blank lines", () => {
  const path = fileWith("schema: harness.known/1\nfindings: []\n");
  addToKnownFindingsFile(path, "app", [found(["a", "b"]), found([], { property: "p" })], "why");
  const entry = (property, faults) =>
    `  - command: app\n    subject: node a.js\n    property: ${property}\n    faults:\n      - ${faults}\n` +
    `    example: "It said: no"\n    reason: why\n`;
  expect(readFileSync(path, "utf8")).toContain(`findings:\n${entry("never", "a + b")}\n${entry("p", "none")}`);
});

test("a known-findings file above the limit is refused before it is parsed", () => {
  expect(() => readKnownFindingsFile(fileWith("[".repeat(3e6)))).toThrow("it has 3 MB, and the limit is 2 MB");
});
