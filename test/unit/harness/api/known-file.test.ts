import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { addToKnownFile, readKnownFile } from "../../../../harness/api/known/file.ts";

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

test("what is written is read again, one entry for the faults of one property", () => {
  const path = fileWith();
  const findings = [
    found(["reset"]),
    found(["a", "b"]),
    found([], { property: "x: 'y' # z" }),
    found(undefined, { kind: "k" }),
  ];
  addToKnownFile(path, "app", findings, "");
  expect(readKnownFile(path)).toEqual(findings.map(({ message: _, ...key }) => ({ ...key, command: "app" })));
  expect(readFileSync(path, "utf8").match(/command:/g)).toHaveLength(3);
});

test.each([
  ["a byte order mark and CRLF", `\ufeff${edited.replaceAll("\n", "\r\n")}`],
  ["UTF-16", Buffer.from(`\ufeff${edited.replaceAll("\n", "\r\n")}`, "utf16le")],
])("a file with %s keeps its comments, reasons and line ends", (_, content) => {
  const path = fileWith(content);
  addToKnownFile(path, "app", [found(["reset"])], "later");
  expect(readKnownFile(path)).toMatchObject([
    { property: "404", faults: ["reset"], reason: "no" },
    { property: "404", faults: ["worker-kill", "partition"], reason: "no" },
    { property: "never", reason: "later" },
  ]);
  const text = readFileSync(path, "utf8");
  expect(text).toMatch(/^# Ask Ada first\r\n.*# since March/s);
  expect(text).not.toMatch(/[^\r]\n/);
});

test.each(["", "# nothing yet", "schema: harness.known/1\nfindings:\n", '{"schema":"harness.known/1","findings":[]}'])(
  "%j has no entries, and takes one",
  (content) => {
    const path = fileWith(content);
    expect(readKnownFile(path)).toEqual([]);
    addToKnownFile(path, "app", [found(["reset"])], "");
    expect(readKnownFile(path)).toHaveLength(1);
  },
);

test("secrets stay out", () => {
  const path = fileWith();
  addToKnownFile(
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
])("%s is refused, and the file stays", (_, content, message) => {
  const path = fileWith(content);
  expect(() => addToKnownFile(path, "app", [found([])], "")).toThrow(message);
  expect(readFileSync(path, "utf8")).toBe(content);
});
