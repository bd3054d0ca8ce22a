import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { baseHeadRunOrder } from "../../harness/commands/compare/pairs.ts";
import { isSameOptionValue, parseBaseOrHeadArgument, splitShellWords } from "../../harness/commands/compare/request.ts";
import { explainWhyNotComparable, listRunSettingDifferences } from "../../reports/compare/compare.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";

let cwd: string;
beforeAll(() => {
  cwd = mkdtempSync(join(tmpdir(), "holdfast-side-"));
  mkdirSync(join(cwd, "base", "dist", "harness", "cli"), { recursive: true });
  writeFileSync(join(cwd, "base", "dist", "harness", "cli", "bin.js"), "");
  writeFileSync(join(cwd, "fast.config.json"), "{}");
});
afterAll(() => rmSync(cwd, { recursive: true, force: true }));

const side = (text: string, common?: string) => parseBaseOrHeadArgument(text, common, cwd);

describe("a BASE or HEAD argument of compare --run", () => {
  it("the base or head of compare --run can be quoted options, for harness lock by default", () => {
    expect(side("--lock set-nx --ttl 2s")).toMatchObject({
      kind: "lock",
      args: ["--lock", "set-nx", "--ttl", "2s"],
      label: "--lock set-nx --ttl 2s",
    });
    expect(side("converge --crdt document").kind).toBe("converge");
  });

  it("the base or head of compare --run can be a configuration file, with or without options", () => {
    expect(side("fast.config.json --ttl 2s").args).toEqual(["--config", join(cwd, "fast.config.json"), "--ttl", "2s"]);
  });

  it("the base or head of compare --run can be a Holdfast checkout or its bin.js", () => {
    const bin = join(cwd, "base", "dist", "harness", "cli", "bin.js");
    expect(side("base")).toMatchObject({ bin, args: [] });
    expect(side(`${bin} converge --regions 4`)).toMatchObject({ bin, kind: "converge", args: ["--regions", "4"] });
  });

  it("compare --run treats the positional arguments after bench as benchmark names", () => {
    expect(side("base bench clock measure")).toMatchObject({ kind: "bench", args: ["clock", "measure"] });
  });

  it("compare --run puts the --common options before the base's or head's own options", () => {
    expect(side("base", "lock --rate 600").args).toEqual(["--rate", "600"]);
    expect(side("--ttl 2s", "base --rate 600")).toMatchObject({
      args: ["--rate", "600", "--ttl", "2s"],
    });
    expect(side("", "converge --regions 4").label).toBe("converge --regions 4");
  });

  it.each([
    ["--rounds 3", undefined, "The comparison sets --rounds itself. Pass --pairs"],
    ["--duration=3s", undefined, "Pass --round"],
    ["converge --time 3s", undefined, "Pass --round"],
    ["--seed 3", undefined, "Pass --seed to harness compare"],
    ["--no-control", undefined, "The comparison sets --control itself."],
    ["lock --ttl 1s", "converge", "--common selects the command converge, but this argument selects lock"],
    ["nowhere", undefined, '"nowhere" is not recognized. Expected a build'],
  ])("compare --run rejects the invalid base or head argument %s", (text, common, message) => {
    expect(() => side(text, common)).toThrow(message);
  });
});

it("two stored results may be compared if they have the same rate, in whatever unit it was written", () => {
  const ran = (rate: string) => {
    const result = lockResult();
    return { ...result, config: { ...result.config, rate } };
  };
  const refused = (rate: string) =>
    explainWhyNotComparable(listRunSettingDifferences(ran("1200/min"), ran(rate), isSameOptionValue));
  expect(refused("1200")).toBeUndefined();
  expect(refused("1201")).toContain("rate: 1200/min vs. 1201");
});

it("compare --run alternates base and head in ABBA order", () => {
  expect([1, 2, 3].map((number) => baseHeadRunOrder(number)[0])).toEqual(["base", "head", "base"]);
});

describe("splitShellWords", () => {
  it.each([
    ["", []],
    ["  --rate   600 ", ["--rate", "600"]],
    ["--job-time 'constant(3s)' --lock=\"my lock\"", ["--job-time", "constant(3s)", "--lock=my lock"]],
    ["a\\ b '' \"\"", ["a b", "", ""]],
    [`--faults "latency(delay=3ms), jitter(base='1ms')"`, ["--faults", "latency(delay=3ms), jitter(base='1ms')"]],
  ])("the command line %j is split into words as a shell would split it", (text, words) => {
    expect(splitShellWords(text)).toEqual(words);
  });

  it("splitting a command line into words throws for an unclosed quote", () => {
    expect(() => splitShellWords("--lock 'a")).toThrow("is not closed");
  });
});
