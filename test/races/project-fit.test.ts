import { beforeAll, expect, test } from "vitest";
import { loadSqlParser } from "../../harness/postgres/parser.ts";
import { FailingUserTestFixer } from "../../harness/races/recorded/adaptations.ts";
import { addPrefix, findPathPrefix } from "../../harness/races/recorded/path-prefix.ts";
import { RouteNames } from "../../harness/races/recorded/route-names.ts";
import { scanSourceForUrlPaths } from "../../harness/races/recorded/source-paths.ts";
import { listUnlockedReadModifyWrites, sortByRaceLikelihood } from "../../harness/races/search/likely-races.ts";
import { findServerAddressVariables } from "../../harness/sandbox/servers/addresses.ts";
import { chooseRaceEntries } from "../../harness/simulation/explore/race-excerpt.ts";
import { project } from "../support/simulations/project.ts";

beforeAll(loadSqlParser);

test.each([
  ["src/main.ts", 'app.setGlobalPrefix("shop"); app.enableVersioning();', "/shop/v1"],
  ["src/config.ts", "apiPrefix: process.env.API_PREFIX || 'shop',", "/shop"],
  ["main.py", 'root.mount("/shop/v3/", api)', "/shop/v3"],
  [".env", "API_PREFIX=/shop\n", "/shop"],
])("the URL prefix configured in %s is found as a candidate for the service's routes", (file, text, prefix) => {
  expect(scanSourceForUrlPaths(project({ [file]: text })).prefixes).toContain(prefix);
});

test("a candidate URL prefix is chosen only if the service answers it differently from an unknown path", async () => {
  const send = async ({ url }) => (url.startsWith("/admin/") ? 401 : url === "/shop/likes" ? 201 : 404);
  const requests = [{ url: "/likes" }, { url: "/really-missing" }];
  expect(await findPathPrefix(requests, ["/admin", "/api", "/shop"], send)).toBe("/shop");
  expect(await findPathPrefix(requests, ["/admin", "/api"], send)).toBeUndefined();
  expect(["/shops", "/shop/1"].map((url) => addPrefix(url, "/shop"))).toEqual(["/shop/shops", "/shop/1"]);
});

test("a URL segment that is a literal in the app's source is not replaced by {} in the route's name, unless a known finding names the route that way", () => {
  const { fixedWords } = scanSourceForUrlPaths(
    project({ "app.js": 'app.post("/users/:name/admin")', "app.test.js": 'post("/users/ann/admin")' }),
  );
  const name = (...stored) => new RouteNames(fixedWords, stored).name("POST", "/users/ann/admin", () => true);
  expect([name(), name("POST /users/{}"), name("POST /users/{}/{} (2)")]).toEqual([
    "POST /users/{}/admin",
    "POST /users/{}/admin",
    "POST /users/{}/{}",
  ]);
});

test.each([
  [{ restartMs: 10_000, mentionsTimeout: true }, "Restarting"],
  [{ restartMs: 100, mentionsTimeout: true }, undefined],
  [{ restartMs: 10_000 }, undefined],
  [{ requests: 0 }, "PORT"],
  [{ requests: 0, hasFailed: false }, undefined],
  [{ statuses: new Set([404]) }, "/shop"],
  [{ statuses: new Set([404, 201]) }, undefined],
])(
  "the user's failing tests are rerun at most once for each setup problem that Holdfast can correct (%#)",
  async (more, word) => {
    const adaptations = new FailingUserTestFixer();
    const adapt = () =>
      adaptations.adaptTo(
        { hasFailed: true, requests: 1, restartMs: 0, statuses: new Set(), ...more },
        async () => "/shop",
      );
    expect([await adapt(), await adapt()]).toEqual([word && expect.stringContaining(word), undefined]);
  },
);

test.each([
  ["/2", true, "/2"],
  ["?db=3", true, "/3"],
  ["", true, ""],
  ["/2", false, ""],
])(
  "redirecting a Redis URL that ends in '%s' to the test server keeps its database number only if keepsDatabase is set (%s)",
  (end, keepsDatabase, kept) => {
    const [{ redirect }] = findServerAddressVariables({ QUEUE: `redis://cache.example${end}` });
    expect(redirect({ url: "redis://private", keepsDatabase })).toEqual({ QUEUE: `redis://private${kept}` });
  },
);

const [READ, WRITE] = ["SELECT n FROM a", "UPDATE a SET n = 2"];
test.each([
  [[READ, WRITE], {}, 1],
  [[READ, WRITE], { isInTransaction: true }, 1],
  [[`${READ} FOR UPDATE`, WRITE], {}, 1],
  [[READ, "SELECT pg_advisory_lock(1)", WRITE], {}, 1],
  [[WRITE, READ], {}, 0],
  [["SELECT n FROM b", WRITE], {}, 0],
  [[`${READ} FOR UPDATE`, WRITE], { isInTransaction: true }, 0],
  [["SELECT pg_advisory_lock(1)", READ, WRITE], {}, 0],
  [[READ, WRITE], { isInTransaction: true, isSerializable: true }, 0],
])(
  "a SQL read followed by a write is flagged as a possible race unless it is locked or serializable (%j with %j: %i flagged)",
  (statements, more, expected) => {
    expect(listUnlockedReadModifyWrites(statements.map((sql) => ({ sql, ...more })))).toHaveLength(expected);
  },
);

test.each([
  ["x = 1 AND y = 2", "", 0],
  ["x = 1", "", 1],
  ["x = 1 AND y = 2", "ON CONFLICT (x, y) DO UPDATE SET n = 3", 1],
])(
  "a SELECT followed by an INSERT is flagged as a possible race unless a unique index on (x, y) rejects the duplicate (where %s, INSERT suffix '%s': %i flagged)",
  (where, end, expected) => {
    const commands = [{ sql: `SELECT n FROM a WHERE ${where}` }, { sql: `INSERT INTO a VALUES (1, 2, 3) ${end}` }];
    expect(listUnlockedReadModifyWrites(commands, { tables: { a: { uniqueKeys: [["x", "y"]] } } })).toHaveLength(
      expected,
    );
  },
);

test("routes that are likely to race are tested first, and a route's further variants and slow routes come after the other likely ones", () => {
  const outlines = ["safe", "costly", "a", "a (2)", "b"].map((name) => ({
    name,
    recorded: { priority: { isLikelyToRace: name !== "safe", commands: name === "costly" ? 50 : 5 } },
  }));
  expect(sortByRaceLikelihood(outlines).map(({ name }) => name)).toEqual(["a", "b", "a (2)", "costly", "safe"]);
});

test.each([2, 140])("a race's timeline excerpt shows both workers equally for a job with %i statements", (length) => {
  const send = (process) =>
    Array.from({ length }, (_, n) => ({ kind: "command", process, text: `UPDATE a ${n}`, touches: ["a"] }));
  const shown = [...chooseRaceEntries([...send("first"), ...send("second")], { harmed: ["a"], written: ["a"] })];
  expect(shown.filter(({ process }) => process === "second")).toHaveLength(Math.min(length, 7));
});
