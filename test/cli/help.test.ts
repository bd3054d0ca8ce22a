import { beforeEach, describe, expect, test, vi } from "vitest";
import { commandIndex } from "../../harness/cli/commands/index.ts";
import { complete } from "../../harness/cli/complete.ts";
import { formatHelp } from "../../harness/cli/help.ts";
import { selectCommand } from "../../harness/cli/select-command.ts";

describe.each(commandIndex.map((entry) => [entry.name, entry] as const))(
  "the full help of harness %s",
  (name, entry) => {
    test("names every option, fits 80 columns, and has at least two examples", async () => {
      const command = await entry.load();
      expect(command.name).toBe(name);
      const help = await formatHelp(command, entry.summary, 80, true);
      for (const [key, { group }] of Object.entries(command.options)) {
        const kebab = key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
        expect(help).toMatch(new RegExp(`--(no-)?${kebab}\\b`));
        expect(help).toContain(`${group}:`);
      }
      expect(command.examples.length).toBeGreaterThanOrEqual(2);
      // If the help's footer mentions --print-config, the command must have that option.
      if (/--print-config\s+shows/.test(help)) expect(Object.keys(command.options)).toContain("printConfig");
      const body = help.replace(/\nExamples:\n(?: .*\n)+/, "");
      for (const line of body.split("\n")) expect(line.length, line).toBeLessThanOrEqual(80);
    });
  },
);

test.each([
  ["lock", /--clock-offset.*--dry-run/s],
  ["converge", /--dry-run/],
])("%s --help fits 40 lines of 80 columns, and has the main flags", async (name, flags) => {
  const { load, summary } = commandIndex.find((entry) => entry.name === name);
  const help = await formatHelp(await load(), summary, 80, false);
  expect(help.trimEnd().split("\n").length).toBeLessThanOrEqual(40);
  expect(help).toMatch(flags);
  expect(help).toContain(`harness ${name} --help-all`);
});

test("harness without arguments prints at most 24 lines of 80 columns, and names only commands that exist", async () => {
  const page = await selectCommand([], 80);
  expect(page.split("\n").length).toBeLessThanOrEqual(24);
  expect(page).not.toMatch(/.{81}/);
  expect(page).toContain("--help-all");
  const names = page.match(/(?<=^ {2}harness )\w+(?= {2})/gm);
  expect(names.slice(0, 4)).toEqual(["scan", "lock", "converge", "compare"]);
  expect(commandIndex.map(({ name }) => name)).toEqual(expect.arrayContaining(names));
});

test("--help-all suggests a first command to try, and lists every command", async () => {
  const page = await selectCommand(["--help-all"], 80);
  expect(page).toContain("harness lock --dry-run");
  for (const { name } of commandIndex) expect(page).toMatch(new RegExp(`^ {2}harness ${name} `, "m"));
});

test.each([
  [["lock", "--clock-offset", "-1h"]],
  [["app", "--", "node", "--help", "-h", "--help-all"]],
  [["app", "--effect", "help"]],
  [["app", "--start", "-h localhost"]],
  [["compare", "--run", "--hold 1s", "--lock set-nx"]],
  [["init", "lock"]],
])("the arguments %j select a command instead of showing the help", async (argv) => {
  expect(await selectCommand(argv, 80)).toMatchObject({ name: argv[0] });
});

test.each(["help lock", "lock -h", "lock --ttl 2s --help", "help --help-all lock"])(
  "harness %s shows the lock command's help",
  async (line) => {
    expect(await selectCommand(line.split(" "), 80)).toContain("Usage: harness lock");
  },
);

describe("shell completion", () => {
  // For zsh and fish, yargs appends descriptions.
  beforeEach(() => {
    vi.stubEnv("SHELL", "bash");
    return () => vi.unstubAllEnvs();
  });

  test.each([
    [[], "lo", ["lock"]],
    [["help"], "lis", ["list"]],
    [["lock"], "--no-co", ["--no-control", "--no-color"]],
    [["lock"], "--comm", ["--command-timeout"]],
    [["lock", "--ack"], "", ["inside", "after"]],
    [["lock", "--lock"], "set-nx-f", ["set-nx-fenced"]],
    [["lock", "--faults"], "art", ["article"]],
    [["matrix", "--scenario"], "slow-j", ["slow-job"]],
    [["list"], "fa", ["faults"]],
    [["completion"], "", ["bash", "zsh", "fish"]],
    [["list", "--json"], "fa", ["faults"]],
    [["lock", "--ttl"], "", []],
  ])("suggests the expected words after %j for the prefix '%s'", async (words, current, expected) => {
    const candidates = await complete([...words, current]);
    expect(candidates.filter((word) => word.startsWith(current))).toEqual(expected);
  });
});
