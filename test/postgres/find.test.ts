import { existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { examinePostgres } from "../../harness/cli/commands/doctor.ts";
import { findPostgres } from "../../harness/postgres/find.ts";
import { fakeSystem } from "../redis/fake-system.ts";

let cache: string;
let versionsFolder: string;
beforeEach(() => {
  cache = realpathSync(mkdtempSync(join(tmpdir(), "find-postgres-")));
  versionsFolder = join(cache, "versions");
  onTestFinished(() => rmSync(cache, { recursive: true, force: true }));
});

const programsIn = (bin, version) => ({
  [`${bin}/postgres`]: () => `postgres (PostgreSQL) ${version} (Debian)\n`,
  [`${bin}/initdb`]: () => "",
});
const machineWith = (programs, env = {}) => ({
  system: fakeSystem(programs, { env: { PATH: "/fake/bin", ...env } }).system,
  cache,
  versionsFolder,
});

test("findPostgres prefers HARNESS_POSTGRES_BIN over PATH, and rejects a folder without a server", async () => {
  const programs = { ...programsIn("/fake/bin", "15.4"), ...programsIn("/named/bin", "18.1") };
  expect(await findPostgres(machineWith(programs))).toMatchObject({ how: "path", version: "15.4" });
  for (const HARNESS_POSTGRES_BIN of ["/named/bin", "/named/bin/postgres"])
    expect(await findPostgres(machineWith(programs, { HARNESS_POSTGRES_BIN }))).toMatchObject({ bin: "/named/bin" });
  await expect(findPostgres(machineWith(programs, { HARNESS_POSTGRES_BIN: "/named" }))).rejects.toMatchObject({
    exitCode: 64,
    message: expect.stringContaining("HARNESS_POSTGRES_BIN: /named has no program postgres"),
  });
});

test("findPostgres skips an old server on PATH and client-only folders, and picks Debian's newest server", async () => {
  for (const major of ["9.6", "14", "16", "17"]) mkdirSync(join(versionsFolder, major), { recursive: true });
  const programs = {
    ...programsIn("/fake/bin", "13.2"),
    ...programsIn(`${versionsFolder}/14/bin`, "14.1"),
    ...programsIn(`${versionsFolder}/16/bin`, "16.1"),
  };
  expect(await findPostgres(machineWith(programs))).toMatchObject({ how: "Debian's folder", version: "16.1" });
});

test("without a usable PostgreSQL or apt, findPostgres explains how to install it and doctor only warns", async () => {
  const machine = machineWith(programsIn("/fake/bin", "13.2"));
  await expect(findPostgres(machine)).rejects.toThrow(/is version 13\.2; 14 or later[\s\S]*brew install postgresql/);
  expect(await examinePostgres(machine)).toMatchObject({ state: "mind", text: expect.stringContaining("brew") });
});

test("on Debian, findPostgres downloads a private PostgreSQL once, and doctor downloads nothing", async () => {
  const bin = "usr/lib/postgresql/15/bin";
  const { system, calls } = fakeSystem({
    "/usr/bin/apt-cache": () => "postgresql:\n  Installed: (none)\n  Candidate: 15+248\n",
    "/usr/bin/apt-get": (args, { cwd }) => writeFileSync(join(cwd, `${args.at(-1)}_1.deb`), "") ?? "",
    "/usr/bin/dpkg": (args) => {
      mkdirSync(join(args.at(-1), bin), { recursive: true });
      for (const name of ["postgres", "initdb"]) writeFileSync(join(args.at(-1), bin, name), "");
      return "";
    },
    "/usr/bin/ldd": () => "",
  });
  const isOwn = (path) => path.startsWith(cache) && existsSync(path);
  const run = async (file, ...rest) =>
    isOwn(file) ? { exitCode: 0, stdout: "postgres (PostgreSQL) 15.9", stderr: "" } : system.run(file, ...rest);
  const isExecutable = (path) => isOwn(path) || system.isExecutable(path);
  const machine = { system: { ...system, run, isExecutable }, cache, versionsFolder };
  expect(await examinePostgres(machine)).toMatchObject({ state: "fine", text: expect.stringContaining("none yet") });
  const root = join(cache, "postgresql/debian-12-x64/root");
  expect(await findPostgres(machine)).toMatchObject({ how: "private copy made now", root, bin: join(root, bin) });
  expect(await findPostgres(machine)).toMatchObject({ how: "private copy" });
  expect(calls.filter((call) => call.includes("download")).map((call) => call.at(-1))).toEqual(["postgresql-15"]);
});
