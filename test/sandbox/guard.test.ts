import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { isWritable } from "../../harness/sandbox/guard/files.ts";
import { findUnguardedProgram } from "../../harness/sandbox/guard/programs.ts";
import { folderForTest } from "../support/run-harness.ts";

const RULES = {
  writable: ["/nowhere/out"],
  protected: ["/nowhere", "/nowhere/out/src"],
  frozen: ["/nowhere/out/earlier"],
};
const PLACE = { cwd: "/nowhere", path: process.env.PATH };

test.each([
  "cd api && PORT=1 node server.js 2>&1",
  "node server.js > out/log",
  "npx knex migrate:latest",
  'NODE_OPTIONS="$NODE_OPTIONS --inspect" exec node server.js',
  "env A=1 node -e 'console.log(`$(1)`)' | grep 1",
  "git rev-parse HEAD",
])("the guard covers `%s`", (line) => {
  expect(findUnguardedProgram(["sh", "-c", line], PLACE, RULES)).toBeUndefined();
});

test.each([
  ["node seed.js && psql -c 'a; b'", "psql"],
  ["rm -rf uploads", "rm"],
  ["git push", "git"],
  [". ./.env; node server.js", "."],
  ["env -i node server.js", "-i"],
  ["bash migrate.sh", "bash"],
  ["NODE_OPTIONS=--inspect node server.js", "replaces NODE_OPTIONS"],
  ["export NODE_OPTIONS=; node server.js", "replaces NODE_OPTIONS"],
  ["node server.js > log", "the shell command"],
  ["cd .. && node server.js > out/log", "the shell command"],
  ["echo $(rm file)", "the shell command"],
  ["echo 1\nrm file", "the shell command"],
  ["(rm file)", "the shell command"],
])("the guard does not cover `%s`", (line, program) => {
  expect(findUnguardedProgram(["sh", "-c", line], PLACE, RULES)).toContain(program);
});

test.each([
  ["/nowhere/out/run/result.json", true],
  ["/nowhere/outbox/mail", false],
  ["/nowhere/out/src/index.js", false],
  ["/nowhere/out/earlier/report.html", false],
  ["/elsewhere/file", false],
  ["/dev/null", true],
])("the innermost rule decides for %s", (path, expected) => {
  expect(isWritable(path, RULES)).toBe(expected);
});

test.each([
  ["node --run start", undefined],
  ["node --run=clean", "rm"],
  ["node --run nested", "rm"],
  ["node --run loop", undefined],
  ["pnpm start", undefined],
  ["pnpm run build", "rm"],
  ["pnpm exec rm file", "rm"],
  ["pnpm install", "pnpm install"],
  ["pnpm --filter api start", "pnpm --filter api start"],
  ["shim", undefined],
  ["start.sh", "start.sh"],
])("`%s` is judged by what it would start", (line, program) => {
  const cwd = folderForTest();
  const scripts = {
    start: "node .",
    clean: "rm -r dist",
    nested: "node --run clean",
    loop: "node --run loop",
    prebuild: "rm -r dist",
    build: "node build.js",
    install: "node .",
  };
  const files = {
    "package.json": JSON.stringify({ scripts }),
    pnpm: "a native program",
    shim: '#!/bin/sh\n# A comment.\nexec node  "$basedir_abs"/\'cli.js\' "$@"\n# cmd-shim-target=cli.js\n',
    "start.sh": '#!/bin/sh\nbasedir=$(dirname "$0")\nrm -r uploads\nexec node "$basedir/server.js"\n',
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text, { mode: 0o755 });
  expect(findUnguardedProgram(["sh", "-c", line], { cwd, path: `${cwd}:${PLACE.path}` }, RULES)).toBe(program);
});
