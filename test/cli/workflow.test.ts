import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readProject } from "../../harness/cli/init/project.ts";
import { makeWorkflow } from "../../harness/cli/init/workflow.ts";
import { folderForTest } from "../support/run-harness.ts";

function projectWith(files) {
  const folder = folderForTest();
  for (const [name, contents] of Object.entries(files)) writeFileSync(join(folder, name), JSON.stringify(contents));
  return readProject(folder);
}

test.each([
  [{}, { install: { command: "npm install" }, node: { "node-version": process.versions.node.split(".")[0] } }],
  [{ "pnpm-lock.yaml": 1, "package.json": { scripts: { build: "tsc" } } }, { build: "pnpm run build" }],
  [
    { "yarn.lock": 1, "package-lock.json": 1, "package.json": { packageManager: "npm@10" } },
    { install: { command: "npm ci" } },
  ],
  [{ "package.json": { engines: { node: "26" } } }, { node: { "node-version-file": "package.json" } }],
  [{ "package.json": [], ".node-version": 26 }, { node: { "node-version-file": ".node-version" } }],
  [{ ".node-version": 16.13 }, { node: { "node-version": process.versions.node.split(".")[0] } }],
  [{ ".nvmrc": 24.11 }, { node: { "node-version": process.versions.node.split(".")[0] } }],
  [
    { "package.json": { engines: { node: ">=16" } } },
    { node: { "node-version": process.versions.node.split(".")[0] } },
  ],
  [{ ".nvmrc": "lts/krypton" }, { node: { "node-version": process.versions.node.split(".")[0] } }],
  [{ "pnpm-lock.yaml": 1 }, { harness: "pnpm exec harness" }],
])(
  "the generated CI workflow takes its install, build and Node settings from a project with the files %j",
  (files, expected) => {
    expect(projectWith(files)).toMatchObject(expected);
  },
);

test.each([
  ["pnpm-lock.yaml", "pnpm"],
  ["yarn.lock", "yarn"],
])("with %s, the generated CI workflow installs Corepack only if Node lacks it", async (lockFile, manager) => {
  const bin = join(folderForTest(), "bin");
  mkdirSync(bin);
  const says = '#!/bin/sh\necho "ran $(/usr/bin/basename "$0") $1"\n';
  writeFileSync(join(bin, manager), says, { mode: 0o755 });
  writeFileSync(join(bin, "npm"), `${says}/bin/cp "$PATH/${manager}" "$PATH/$3"`, { mode: 0o755 });
  const { command } = projectWith({ [lockFile]: 1 }).install;
  const install = async () =>
    (await execa("/bin/sh", ["-ec", command], { env: { PATH: bin } })).stdout.match(/^ran .*/gm);
  const withCorepack = ["ran corepack enable", `ran ${manager} install`];
  expect(await install()).toEqual(["ran npm install", ...withCorepack]);
  expect(await install()).toEqual(withCorepack);
});

test("the generated CI workflow maps each environment variable in a command to a secret name that GitHub accepts", () => {
  const gate = String.raw`app --env "GITHUB_KEY=$GITHUB_KEY" --header "it's \$5: $TOKEN" --data '{"a":"$set"}'`;
  const { contents, notes } = makeWorkflow(
    [{ id: "app", name: "it", gate, nightly: [], program: "" }],
    projectWith({}),
  );
  expect(Object.keys(parse(contents).env)).toEqual(["GITHUB_KEY", "TOKEN"]);
  expect(contents.match(/secrets\.\w+/g)).toEqual(["secrets.APP_GITHUB_KEY", "secrets.TOKEN"]);
  expect(notes).toEqual([expect.stringContaining("APP_GITHUB_KEY, TOKEN")]);
});

const lock = { id: "lock", name: "the lock", gate: "lock", nightly: [], program: "" };

test.each([
  ["file:../holdfast.tgz", "outside the repository"],
  ["/opt/holdfast.tgz", "outside the repository"],
  ["git+file:///opt/holdfast#main", "outside the repository"],
  ["file:ignored/holdfast.tgz", "git add --force ignored/holdfast.tgz"],
  ["file:vendor/holdfast.tgz", undefined],
  ["git+https://example.com/holdfast.git", undefined],
  ["~0.7.0", undefined],
])(
  "generating a CI workflow for a project that installs Holdfast from %s gives the warning: %s",
  async (holdfast, warning) => {
    const { root } = projectWith({ "package.json": { devDependencies: { holdfast } } });
    writeFileSync(join(root, ".gitignore"), "ignored");
    await execa("git", ["init"], { cwd: root });
    expect(makeWorkflow([lock], readProject(root)).notes).toEqual(warning ? [expect.stringContaining(warning)] : []);
  },
);

test.each([
  ["python", "requirements.txt", /setup-python.*pip install -r.*harness lock/],
  ["ruby", "Gemfile", /setup-ruby.*bundle install.*harness lock/],
])("the generated CI workflow installs a %s lock's dependencies, or says what to add", (language, manifest, steps) => {
  const subjects = [{ ...lock, languages: [language] }];
  const { gate, compare } = parse(makeWorkflow(subjects, projectWith({ [manifest]: 1 })).contents).jobs;
  for (const job of [gate, compare]) expect(JSON.stringify(job)).toMatch(steps);
  expect(makeWorkflow(subjects, projectWith({})).notes).toEqual([expect.stringContaining("install redis")]);
});

test("an expression in the user's command stays text", () => {
  const gate = `app --data 'Pay \${{ amount }}'`;
  const { contents } = makeWorkflow([{ ...lock, gate }], projectWith({}));
  const { run } = parse(contents).jobs.gate.steps.find(({ name }) => name?.startsWith("Test "));
  const evaluated = run.replace(/\$\{\{ (.*?) \}\}/g, (_, inner) => /^'(.*)'$/.exec(inner)?.[1] ?? "");
  expect(evaluated).toContain(gate);
});

test("with Yarn 4, the generated CI workflow starts Holdfast through Yarn", () => {
  const folder = folderForTest();
  writeFileSync(join(folder, "yarn.lock"), "__metadata:\n  version: 8\n");
  const { contents } = makeWorkflow([lock], readProject(folder));
  expect(contents).toMatch(/yarn@stable && yarn install --immutable.*yarn run --binaries-only harness lock/s);
  expect(contents).not.toContain("npx");
});
