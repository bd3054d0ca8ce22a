import { expect, test } from "vitest";
import { missingFrom, readPage, shortened } from "./page.ts";

const page = `
<!-- test page: env HARNESS_QUIET=true -->

\`\`\`ts
// my-lock.ts
export const createLock = () => {};
\`\`\`

<!-- test: exit 1; replace "--time 10m" with "--time 1s" -->

\`\`\`sh
# the long one
npx harness converge --time 10m \\
  --crdt document
npx harness list locks   # all of them
\`\`\`

\`\`\`
PASSED
\`\`\`

<!-- test: skip because it needs a cluster of machines -->
\`\`\`sh
kubectl apply -f job.yaml
\`\`\`
`;

test("the documentation parser extracts a page's example files and commands, with their test directives", () => {
  const { files, commands } = readPage(page);
  expect(files).toEqual([
    { name: "my-lock.ts", contents: "// my-lock.ts\nexport const createLock = () => {};\n", line: 4 },
  ]);
  expect(commands.map(({ written }) => written)).toEqual([
    "npx harness converge --time 10m    --crdt document",
    "npx harness list locks   # all of them",
    "kubectl apply -f job.yaml",
  ]);
  expect(commands.map(shortened)[0]).toContain("--time 1s");
  expect(commands[0]?.directives).toMatchObject({ exit: 1, env: { HARNESS_QUIET: "true" } });
  expect(commands[2]?.directives.skip).toBe("it needs a cluster of machines");
});

test("the documentation parser rejects a malformed test directive, or a skip without a reason", () => {
  for (const wrong of ["exit one", "exit 0 or 1", "skip", "skip because no", "replace a with b"]) {
    expect(() => readPage(`<!-- test: ${wrong} -->\n\`\`\`sh\nls\n\`\`\`\n`)).toThrow("not understood");
  }
});

test("the documentation parser attaches sample output to the last command before it", () => {
  const { commands } = readPage("```sh\nls\npwd\n```\n\nYou see:\n\n```console\n/home\n```\n");
  expect(commands.map(({ sample }) => sample)).toEqual([undefined, "/home\n"]);
  expect(() => readPage("```console\n/home\n```\n")).toThrow("follows no command");
});

test("sample output in the docs may differ from the real output in numbers and line breaks, but not in words or their order", () => {
  const output = "Jobs   1,301\nP99  4.8 ms\nPASSED  No job\n        ran twice.\n";
  expect(missingFrom(output, "Jobs 29\nP99 1.2 s\nPASSED  No job ran ...\n")).toEqual([]);
  expect(missingFrom(output, "Jobs 29\nLost 0\n")).toEqual(["Lost 0"]);
  expect(missingFrom(output, "PASSED\nJobs 29\n")).toEqual(["Jobs 29"]);
});
