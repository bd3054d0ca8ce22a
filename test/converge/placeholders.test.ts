import { join } from "node:path";
import { expect, test } from "vitest";
import { refusePlaceholders } from "../../harness/converge/adapter/definition-files.ts";
import { project } from "../support/simulations/project.ts";

const check = (name, text) => () => refusePlaceholders(join(project({ [name]: text }), name));

test("a template's placeholder is refused with its line", () => {
  expect(check("set.replicas.mjs", "\nnew Tags(undefined /* owner */)")).toThrow("line 2: undefined /* owner */");
  expect(check("renamed.ts", "undefined /* TODO: the state */")).toThrow("line 1: undefined /* TODO: the state */");
});

test("another file may name an omitted argument", () => {
  expect(check("tags.ts", "new Tags(undefined /* options */)")).not.toThrow();
});
