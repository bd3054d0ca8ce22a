#!/usr/bin/env node
// npm links a command only if its file exists. Without this one, `npx harness` beside a clone that is not built would
// fetch a stranger's package of that name.
import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const built = new URL("../dist/harness/cli/bin.js", import.meta.url);
const { engines } = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
const oldestNode = Number(/\d+/.exec(engines.node)[0]);
// The built files would fail to load on an older Node, with an error that names no version.
if (Number.parseInt(process.versions.node, 10) < oldestNode) {
  console.error(
    `Holdfast needs Node ${oldestNode} or later, but this is Node ${process.versions.node}. Upgrade Node, and try again.`,
  );
  process.exitCode = 69;
} else if (existsSync(built)) await import(built.href);
else {
  const clone = fileURLToPath(new URL("..", import.meta.url));
  console.error(`Holdfast is not built yet. Run \`npm ci && npm run build\` in ${clone}, and try again.`);
  process.exitCode = 69;
}
