import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { findEnvFiles, registerEnvFileSecrets } from "../../harness/core/env-files.ts";
import { redactSecrets } from "../../harness/core/secrets.ts";
import { explainNamespaceFailure } from "../../harness/sandbox/namespaces.ts";
import {
  assertAddressesRedirectable,
  findUserServerAddresses,
  redirectAddressesToTestServers,
} from "../../harness/sandbox/servers/own-servers.ts";

// These tests only rewrite text, and open no connections.
function projectWith(files, { folder = ".", ...more } = {}) {
  const root = mkdtempSync(join(tmpdir(), "holdfast-own-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const [path, text] of Object.entries({ "package.json": "{}", ...files })) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return { cwd: join(root, folder), environment: {}, commands: [], ...more };
}

const servers = {
  postgres: { url: "postgres://private", host: "P", port: "1", password: "pw" },
  redis: { url: "redis://R:2", host: "R", port: "2" },
};
const redirect = (project) => redirectAddressesToTestServers(findUserServerAddresses(project), servers);
const check = (project) => () => assertAddressesRedirectable(findUserServerAddresses(project), project);
const OWN = "postgres://ann:x@db.invalid/shop";
const PRIVATE = "postgres://ann:pw@P:1/shop";

test.each([
  [`A=${OWN}?sslmode=require&host=other`, { A: PRIVATE }],
  ["A=postgresql+psycopg2://db.invalid", { A: "postgresql+psycopg2://postgres:pw@P:1/postgres" }],
  ["A=jdbc:postgresql://db.invalid/shop", { A: "jdbc:postgresql://P:1/shop?user=postgres&password=pw" }],
  ["A=host=db.invalid dbname=shop", { A: "postgres://private" }],
  ["BROKER=rediss://:x@cache.invalid/2", { BROKER: "redis://R:2" }],
  [`A='{"db":"${OWN}","cache":"redis://cache.invalid"}'`, { A: `{"db":"${PRIVATE}","cache":"redis://R:2"}` }],
  ["DB_HOST=db.invalid\nDB_PASS=x", { DB_HOST: "P", DB_PORT: "1", DB_PASS: "pw", DB_PASSWORD: "pw" }],
  ["STORE_HOST=cache.invalid\nSTORE_PORT=6379", { STORE_HOST: "R", STORE_PORT: "2" }],
  ["POSTGRES_PORT=5433", { POSTGRES_PORT: "1", POSTGRES_PASSWORD: "pw" }],
  ["REDIS_NODES=a.invalid:7000,b.invalid:7000", { REDIS_NODES: "R:2" }],
  ["DB_HOST=db.invalid\nDB_PORT=3306", {}],
  ["DB_HOST=db.invalid\nDB_CONNECTION=mysql", {}],
  ["SMTP_HOST=mail.invalid\nPORT=3000\nREDIS_EXPORTER_PORT=9121\nREDIS_KEY=orders:2024\nA=mysql://db.invalid", {}],
])("the server address in the .env file %j is redirected to the test servers", (text, expected) => {
  expect(redirect(projectWith({ ".env": text }))).toEqual(expected);
});

test.each([
  `\ufeffA=${OWN}\r\n`,
  Buffer.from(`\ufeffA=${OWN}\r\n`, "utf16le"),
  `a stray line\nA=${OWN} # it's mine`,
  `\texport  A = "${OWN}"`,
  `A: ${OWN}`,
])(".env files are parsed in their common syntaxes and encodings: %#", (text) => {
  expect(findEnvFiles(projectWith({ ".env": text }).cwd, [], {})[0]!.variables).toEqual({ A: OWN });
});

test(".env files are found in parent folders, subfolders and scripts, but templates are skipped", () => {
  const files = {
    ".env": `ABOVE=${OWN}`,
    "api/package.json": JSON.stringify({
      scripts: { prestart: "node --env-file=../settings a.js", start: "node b.js" },
    }),
    settings: `NAMED=${OWN}`,
    "api/prisma/.env": `BELOW=${OWN}`,
    "api/.env.production": `STAGE=${OWN}\nDB_HOST=db.invalid`,
    "api/.env.example": `TEMPLATE=${OWN}`,
    "api/.env.local/is-a-folder": "",
  };
  const project = projectWith(files, { folder: "api", commands: ["npm start"], environment: { SHELL_URL: OWN } });
  expect(Object.keys(redirect(project)).sort()).toEqual(["ABOVE", "BELOW", "NAMED", "SHELL_URL", "STAGE"]);
});

test("a server address that the user passes explicitly is not redirected to a test server, and connections to it are allowed", () => {
  const project = projectWith({ ".env": `A=${OWN}\nB=postgres://other.invalid` }, { given: { A: OWN } });
  expect(Object.keys(redirect(project))).toEqual(["B"]);
  expect(findUserServerAddresses(project).flatMap(({ endpoints }) => endpoints)).toEqual(["other.invalid:5432"]);
});

test.each([
  "A=prisma+postgres://proxy.invalid/?x=1",
  "KV_REST_API_URL=https://kv.invalid",
  "A=Host=db.invalid;Database=shop",
])(
  "the address %s, which cannot be redirected to a test server, is rejected unless its variable is emptied",
  (line) => {
    const [name] = line.split("=");
    expect(check(projectWith({ ".env": line }))).toThrow(`${name} in .env`);
    expect(check(projectWith({ ".env": line }, { environment: { [name]: "" } }))).not.toThrow();
  },
);

test.each([
  ["set -a; . ./.env; psql", true],
  ["export $(cat .env | xargs) && psql", true],
  ["env-cmd prisma migrate deploy", true],
  ["dotenv -o -- prisma migrate deploy", true],
  ["dotenv -e .env -- prisma migrate deploy", false],
  ["node --env-file=.env migrate.js", false],
  [". ./venv/bin/activate; alembic upgrade head", false],
])(
  "an npm script is rejected if it lets a .env file override the test servers' addresses (%j: %s)",
  (migrate, isRefused) => {
    const files = { ".env": `DIRECT_URL=${OWN}`, "package.json": JSON.stringify({ scripts: { migrate } }) };
    const checking = check(projectWith(files, { commands: ["npm run migrate"] }));
    if (isRefused) expect(checking).toThrow("DIRECT_URL in .env");
    else expect(checking).not.toThrow();
  },
);

// biome-ignore-start lint/suspicious/noTemplateCurlyInString: These are references of a .env file.
test.each([
  ["Zq1${PART}end", "Zq1kk29dk1end"],
  ["Zq2$PART-end", "Zq2kk29dk1-end"],
  ["Zq3${NESTED}", "Zq3x7kk29dk1"],
  ["Zq4${ABSENT:-93dk20x}", "Zq493dk20x"],
  ["Zq5\\$PART81", "Zq5$PART81"],
  ["Zq6k2810x${SESSION_SECRET}", "Zq6k2810x"],
])("the .env secret %s is redacted both as written and in its expanded form %s", (written, expanded) => {
  const files = { ".env": `NESTED=x7$PART\nSESSION_SECRET=${written}`, ".env.local": "PART=kk29dk1" };
  registerEnvFileSecrets(projectWith(files).cwd);
  expect(redactSecrets(`using ${written} or ${expanded}`)).toBe("using *** or ***");
});
// biome-ignore-end lint/suspicious/noTemplateCurlyInString: The references end here.

test.each([
  ["sh: 4: ip: not found", {}, "iproute2"],
  ["Operation not permitted", { "/.dockerenv": "" }, "seccomp=unconfined"],
  ["Operation not permitted", { "/proc/sys/kernel/apparmor_restrict_unprivileged_userns": "1" }, "userns=0"],
  ["Operation not permitted", { "/proc/sys/kernel/apparmor_restrict_unprivileged_userns": "0" }, "security policy"],
  ["No space left on device", { "/proc/sys/user/max_user_namespaces": "0" }, "user.max_user_namespaces="],
])(
  "if creating a network namespace fails with `%s` given the system files %j, the error suggests a fix",
  (failure, files, advice) => {
    expect(explainNamespaceFailure(failure, (path) => files[path])).toContain(advice);
  },
);
