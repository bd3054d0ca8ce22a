import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { UnavailableError } from "../../../harness/core/errors.ts";
import { readNodeCommand } from "../../../harness/service/virtual/node-command.ts";

const cwd = realpathSync(mkdtempSync(join(tmpdir(), "holdfast-command-")));
afterAll(() => rmSync(cwd, { recursive: true, force: true }));
const scripts = {
  start: "MODE=fast node --env-file .env -r ./tracing.js main 'a b'",
  worker: "npm start",
  plain: "node --run=built",
  built: "node main.js",
  prebuilt: "tsc",
  both: "tsc && node main.js",
  again: "npm run again",
};
writeFileSync(join(cwd, "package.json"), `\uFEFF${JSON.stringify({ scripts })}`);
writeFileSync(join(cwd, "main.js"), "");
writeFileSync(join(cwd, "tracing.js"), "");
writeFileSync(join(cwd, ".env"), "REDIS_URL=redis://production\r\nREGION=north\r\n");
const file = join(cwd, "main.js");

for (const [path, text] of Object.entries({
  "pnpm-workspace.yaml": "packages:\r\n  - apps/*\r\n  - '!apps/old'\r\n",
  "apps/api/package.json": JSON.stringify({ name: "@shop/api", scripts: { start: "serve up" } }),
  "apps/old/package.json": JSON.stringify({ name: "old" }),
  "node_modules/serve/cli": "#!/usr/bin/env node\n",
  "node_modules/.bin/shim": '#!/bin/sh\nexec "$basedir/node"  "$basedir/../serve/cli" "$@"\n',
  "node_modules/.bin/native": "\x7fELF",
})) {
  mkdirSync(dirname(join(cwd, path)), { recursive: true });
  writeFileSync(join(cwd, path), text);
}
symlinkSync("../serve/cli", join(cwd, "node_modules/.bin/serve"));
const served = { file: join(cwd, "node_modules/serve/cli"), args: ["up", "-s"], preloads: [], env: {} };

test.for([
  "serve",
  "shim",
  "npx -y serve",
  "pnpm exec serve",
  "yarn serve",
  "npm exec -- serve",
  "node_modules/.bin/serve",
])("the start command %s resolves to an installed package's Node script", (command) =>
  expect(readNodeCommand([`${command} up -s`], cwd, {})).toEqual(served),
);

test.for([
  "pnpm --filter @shop/api start -s",
  "pnpm --filter=api run start -s",
  "pnpm -F ./apps/api exec serve up -s",
  "yarn workspace @shop/api start -s",
  "npm start --silent -w apps/api -- -s",
  "npm --prefix apps/api start -- -s",
])("the start command %s runs in its workspace package's folder", (command) => {
  expect(readNodeCommand([command], cwd, {})).toEqual({ ...served, cwd: join(cwd, "apps/api") });
});

test.for([
  [["node", "main.js", "a b"], ["a b"]],
  [["node main.js 'a b' $REDIS_URL"], ["a b", "redis://run"]],
  [["node --run built -- -x"], ["-x"]],
  [["npm --silent run plain"], []],
  [["npx", "tsx", "./main.js"], []],
  [["node", "--import", "tsx", "--enable-source-maps", "main.js", "--port"], ["--port"]],
])("the start command %j resolves to the entry file with the arguments %j", ([command, args]) => {
  const env = { REDIS_URL: "redis://run" };
  expect(readNodeCommand(command, cwd, env)).toEqual({ file, args, preloads: [], env });
});

test("an npm script's environment variables are applied, and Holdfast's variables override those from an env file", () => {
  expect(readNodeCommand(["npm", "run", "worker", "--", "c"], cwd, { REDIS_URL: "redis://run" })).toEqual({
    file,
    args: ["a b", "c"],
    preloads: [join(cwd, "tracing.js")],
    env: { REDIS_URL: "redis://run", REGION: "north", MODE: "fast" },
  });
});

test.for([
  ["npm run both", "needs a shell"],
  ["npm run built", "first runs the script prebuilt"],
  ["npm run again", "call each other"],
  ["npm run other", 'has no script "other"'],
  ["node --watch main.js", "has the option --watch"],
  ["node -r ./absent.js main.js", "Cannot find module './absent.js'"],
  ["node --loader ./tracing.js main.js", "uses the module loader ./tracing.js"],
  ["node --env-file=.env.local main.js", "There is no file .env.local"],
  ["nest start", /lets nest start another process.*`node dist\/main.js`/],
  ["npx absent", "starts absent"],
  ["native", "starts native"],
  ["pnpm -r start", "has the option -r"],
  ["pnpm --filter old start", /Choose one of these: @shop\/api\.$/],
  ["pnpm -F api -F web start", "starts several packages"],
  ["node dist/main.js", "There is no file dist/main.js"],
])("the start command %s is rejected for virtual time: %s", ([command, why]) => {
  expect(() => readNodeCommand([command], cwd, {})).toThrow(why);
});

test("a start command with --loader is reported as impossible to simulate, not as a usage error", () => {
  expect(() => readNodeCommand(["node --loader ./tracing.js main.js"], cwd, {})).toThrow(UnavailableError);
});
