// Suggests `harness app --tests` for each package whose tests send HTTP requests.
import { shellLiteral } from "../../core/config/option.ts";
import { formatRerunCommand } from "../../core/config/rerun-command.ts";
import { REDIS_LIBRARIES } from "../../lock/call/imports.ts";
import { dependsOn } from "../manifest.ts";
import { findDatabaseSetup } from "./database.ts";
import {
  type ImportGraph,
  JAVASCRIPT,
  listImportedFiles,
  type Package,
  type SourceFile,
  type Suggestion,
} from "./project.ts";
import { findStartCommand, formatAppCommand, type StartCommand } from "./start-command.ts";
import { findEnvDefaults, listTestSettings } from "./variables.ts";

/** Matches the test clients whose requests `--tests` records. */
const TEST_CLIENT =
  /["'](supertest|chai-http)["']|\.inject\(|\bapp\.request\(|BASE_URL\b|\bTestClient\(|\.test_client\(/;
const WRITE_REQUEST = /\.(post|put|patch|delete)\(|["'](POST|PUT|PATCH|DELETE)["']/;
/** The words by which projects tell their API tests from their unit tests. */
const SUITES = ["e2e", "integration", "api", "functional"];
const TEST_RUNNERS = { vitest: "npx vitest run", jest: "npx jest", mocha: "npx mocha --exit" };

export function findApiTests(owner: Package, packages: readonly Package[], graph: ImportGraph): Suggestion[] {
  const isApiTest = ({ name, text, isTest }: SourceFile) => (isTest || /test/i.test(name)) && TEST_CLIENT.test(text);
  const isHelper = ({ text }: SourceFile) => !/\b(it|test)\(|def test_/.test(text);
  const files = owner.sources.filter(isApiTest).sort((a, b) => Number(isHelper(a)) - Number(isHelper(b)));
  const usesHelper = ({ path, isTest }: SourceFile) =>
    isTest && listImportedFiles(path).some((one) => files.some((file) => file.path === one));
  const sendsWrite = ({ text }: SourceFile) => WRITE_REQUEST.test(text);
  // Only write requests can race.
  const file =
    files.find(sendsWrite) ?? (files.length > 0 ? owner.sources.filter(sendsWrite).find(usesHelper) : undefined);
  if (!file) return [];
  const database = findDatabaseSetup(owner, packages);
  // A package that has nothing but tests serves the project's other packages.
  const services = owner.sources.every(({ isTest }) => isTest) ? packages : [owner];
  // Holdfast compares and restores only what is stored in PostgreSQL and Redis.
  if (!services.some((one) => usesRedis(one) || findDatabaseSetup(one, packages))) return [];
  const isNode = JAVASCRIPT.test(file.name);
  const start: StartCommand = isNode ? findStartCommand(owner, graph) : { owner, line: "START-COMMAND" };
  const tests = isNode ? findTestCommand(owner, file) : "pytest";
  return [
    {
      title: "API tests",
      file,
      owner,
      command: formatAppCommand(
        formatRerunCommand("app", {
          tests,
          postgres: database?.setup,
          envDefaults: findEnvDefaults(owner),
          env: listTestSettings(owner, start.loads),
          faults: "none",
        }),
        start,
      ),
      notes: [
        ...(start.line === "START-COMMAND"
          ? ["Replace START-COMMAND with the command that serves HTTP on $PORT."]
          : []),
        ...(database?.notes ?? []),
      ],
    },
  ];
}

const usesRedis = ({ manifest }: Package): boolean =>
  [...REDIS_LIBRARIES, "bullmq", "bull"].some((name) => dependsOn(manifest, name));

function findTestCommand({ manifest }: Package, file: SourceFile): string {
  const { scripts } = manifest;
  const names = Object.keys(scripts).filter(
    (name) =>
      /test|e2e|spec/.test(name) &&
      !/watch|cov|debug|migrat|seed|^(pre|post|db:)/.test(name) &&
      !/no test|\bdocker\b/.test(scripts[name]!),
  );
  const suite = SUITES.find((word) => file.name.includes(word) && names.some((name) => name.includes(word)));
  const name = names.find((one) => (suite ? one.includes(suite) : one === "test")) ?? names[0];
  const runner = Object.entries(TEST_RUNNERS).find(([tool]) => dependsOn(manifest, tool))?.[1];
  if (name === undefined) return `${runner ?? "node"} ${shellLiteral(file.name)}`;
  return name === "test" ? "npm test" : `npm run ${shellLiteral(name)}`;
}
