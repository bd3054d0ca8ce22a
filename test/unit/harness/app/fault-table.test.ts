import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { DEFAULT_FAULTS, lookUpFault } from "../../../../harness/app/default-faults.ts";
import { chooseFaults } from "../../../../harness/app/virtual/faults.ts";

test("the reference has each default fault, and marks the rare ones", () => {
  const [table] = /^\| fault .*?\n\n/ms.exec(readFileSync("docs/reference/app-trials.md", "utf8"));
  const listed = table
    .trim()
    .split("\n")
    .flatMap((row) =>
      [...row.split("|")[1].matchAll(/`(.*?)`/g)].map(([, name]) => [name, row.includes("only some setups")]),
    );
  expect(listed.sort()).toEqual(DEFAULT_FAULTS.map((name) => [name, lookUpFault(name).isRare === true]).sort());
});

test("a user who names the redis-kill of a report is led to the outage", () => {
  expect(() => chooseFaults(["redis-kill"], [])).toThrow("keeps the keys: write refuse");
  expect(chooseFaults(["refuse"], [])).toEqual(["redis-kill"]);
});

test("the search has a rare fault only by its name", () => {
  expect(chooseFaults([], [])).not.toContain("managed-failover");
  expect(chooseFaults(["managed-failover"], [])).toEqual(["managed-failover"]);
});
