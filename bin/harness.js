#!/usr/bin/env node
// npm links a command only if its file exists. Without this one, `npx harness` beside a clone that is not built would
// fetch a stranger's package of that name.
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";

const built = new URL("../dist/harness/cli/bin.js", import.meta.url);
if (existsSync(built)) await import(built.href);
else {
  const clone = fileURLToPath(new URL("..", import.meta.url));
  console.error(`Holdfast is not built yet. Run \`npm ci && npm run build\` in ${clone}, and try again.`);
  process.exitCode = 69;
}
