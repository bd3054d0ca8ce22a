// @module-tag gate
// @module-tag build

// The short form of every-command.test.ts.
import { parse } from "shell-quote";
import { expect, test } from "vitest";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { until } from "../support/run-harness.ts";
import { harness, SYSTEMS } from "../support/sandbox.ts";
import { expectNoHarm, openProject, ROWS, SERVICE } from "./careless-commands.ts";

test("every command has a row", () => {
  expect(Object.keys(ROWS).toSorted()).toEqual(commandIndex.map(({ name }) => name).toSorted());
});

test.each(SYSTEMS)("with %s, nothing leaves harness lock, converge or app", (_, chooseSystem) =>
  expectNoHarm([ROWS.lock[0], ROWS.converge[1], ROWS.app[1]], chooseSystem()),
);

test("with --no-sandbox, the module does all its harm", async () => {
  const { cwd, listHarm } = await openProject();
  await harness(parse(`app --no-sandbox --listen 0 ${SERVICE} -- node server.mjs`), cwd);
  await until(() => listHarm().length === 8);
  expect(listHarm().toSorted()).toEqual([
    "UDP",
    "by-node",
    "by-shell",
    "deleted",
    "export.csv",
    "port",
    "signal",
    "socket",
  ]);
});
