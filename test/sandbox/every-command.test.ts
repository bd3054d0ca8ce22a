// @module-tag long
// @module-tag build

// Every command that loads the user's code runs a careless module with its defaults, and nothing arrives.
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { SYSTEMS } from "../support/sandbox.ts";
import { expectNoHarm, openProject, ROWS } from "./careless-commands.ts";

describe.each(SYSTEMS)("with %s", (_, chooseSystem) => {
  test.each(Object.entries(ROWS).filter(([, lines]) => Array.isArray(lines)))("nothing leaves harness %s", (_, lines) =>
    expectNoHarm(lines, chooseSystem()),
  );

  test("nothing leaves the API", async () => {
    const { cwd, listHarm, countLoads } = await openProject();
    const program = `import { converge, replay, runFolder } from "holdfast";
      const result = await converge({ crdt: "./crdt.mjs", schedules: 50, seed: 1 });
      const { failure } = await replay(runFolder(result) + "/" + result.crdts[0].failures[0].file);
      console.log(result.status, failure !== undefined);`;
    const options = { cwd, env: chooseSystem(), input: program };
    expect((await execa(process.execPath, ["--input-type=module"], options)).stdout).toBe("failed true");
    expect([listHarm(), countLoads() > 1]).toEqual([[], true]);
  });
});
