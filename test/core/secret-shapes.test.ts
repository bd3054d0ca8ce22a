// @module-tag gate
// @module-tag own-process

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { INVENTED_SECRETS } from "../fixtures/invented-secrets.ts";

// Detected secrets are kept in module state, so each test imports fresh copies of these modules.
let secrets: typeof import("../../harness/core/secrets.ts");
let option: typeof import("../../harness/core/config/option.ts");
let variables: typeof import("../../harness/core/config/secret-variables.ts");
beforeEach(async () => {
  vi.resetModules();
  secrets = await import("../../harness/core/secrets.ts");
  option = await import("../../harness/core/config/option.ts");
  variables = await import("../../harness/core/config/secret-variables.ts");
});
afterEach(() => vi.unstubAllEnvs());

test.each([
  [["--header", "Authorization: Bearer s3kret"], '--header "Authorization: Bearer $AUTHORIZATION"'],
  [["--header", "Authorization: Bearer word"], '--header "Authorization: Bearer $AUTHORIZATION"'],
  [["--header", "X-Api-Key: s3kret"], '--header "X-Api-Key: $X_API_KEY"'],
  [["--header", "Cookie: a=s3kret; b=2"], '--header "Cookie: $COOKIE"'],
  [["--env", "STRIPE_KEY=s3kret"], '--env "STRIPE_KEY=$STRIPE_KEY"'],
  [["--env", "SECRET_KEY_BASE=(s3 k,ret"], '--env "SECRET_KEY_BASE=$SECRET_KEY_BASE"'],
  [["--env", "API_KEY=ann:word"], '--env "API_KEY=$API_KEY"'],
  [["--env", "BOT_KEY=bot:Zx81kk"], '--env "BOT_KEY=$BOT_KEY"'],
  [["--env", "PGPASSWORD=postgres"], '--env "PGPASSWORD=$PGPASSWORD"'],
  [["--env", "DB=postgres://u:postgres@db/postgres"], '--env "DB=postgres://u:$POSTGRES_PASSWORD@db/postgres"'],
  [["--redis=redis://:s3%40kret@host"], '"--redis=redis://:$REDIS_PASSWORD@host"'],
  [["--join-token", "secret"], '--join-token "$JOIN_TOKEN"'],
  [["--join-token=secret"], '"--join-token=$JOIN_TOKEN"'],
  [["--request", "GET /a?api_key=s3kret&n={id}"], '--request "GET /a?api_key=$API_KEY&n={id}"'],
  [["--data", '{"password":"s3kret"}'], '--data "{\\"password\\":\\"$PASSWORD\\"}"'],
  [["--start", "PGPASSWORD=s3kret psql"], '--start "PGPASSWORD=$PGPASSWORD psql"'],
  [["--start", "curl -H 'X-Auth-Token: s3kret' x"], `--start "curl -H 'X-Auth-Token: $X_AUTH_TOKEN' x"`],
  [["--check", "check --password s3kret -v"], '--check "check --password $PASSWORD -v"'],
  [["--env", "NOTIFY=https://n.example/7f3a9c1e5b2d8f406a1c"], '--env "NOTIFY=$NOTIFY"'],
  [["--env", "NOTIFY={effects}/7f3a9c1e5b2d8f406a1c"], '--env "NOTIFY={effects}/$NOTIFY_TOKEN"'],
  [["--start", "MAIL=7f3a9c1e5b2d8f406a1c node add.js"], '--start "MAIL=$MAIL node add.js"'],
  [["--header", "X-Shop: 7f3a9c1e5b2d8f406a1c"], '--header "X-Shop: $X_SHOP"'],
  [["--lock", "./a.ts(apiKey=s3kret, n=2)"], '--lock "./a.ts(apiKey=$API_KEY, n=2)"'],
])("a printed command replaces its secret with an environment variable: %j", (words, again) => {
  secrets.registerArgumentSecrets(words);
  expect(option.shellCommand(words)).toBe(again);
  expect(secrets.redactSecretsIn(words).join(" ")).toContain("***");
});

test.each([
  [["--header", "Idempotency-Key: order-7"]],
  [["--header", "X-Api-Key: customer-{id}"]],
  [["--header", "Authorization: Bearer test"]],
  [["--env", "STRIPE_KEY=sk_test_dummy"]],
  [["--env", "CACHE_KEY=orders:v1"]],
  [["--env", "LEADER_KEY=leader:main"]],
  [["--env", "USE_AUTH=disabled"]],
  [["--env", "KEY_PREFIX=orders1"]],
  [["--env", "PASSWORD_FILE=/run/p1"]],
  [["--env", "REQUIRE_AUTH=true"]],
  [["--effect", "password=(\\S+)"]],
  [["--faults", "delay-reply(key=orders:1, by=1s)"]],
  [["--lock", "./a@b.ts(token=host)"]],
  [["--request", "GET /get?key=user1"]],
  [["--start", "PGPASSWORD=$MINE psql"]],
])("non-secret values are not redacted: %j", (words) => {
  secrets.registerArgumentSecrets(words);
  expect(secrets.redactSecretsIn(words)).toEqual(words);
});

test.each([
  ["GET pay.example/a?n=1&api_key=abc&x=2", "GET pay.example/a?n=1&api_key=***&x=2"],
  ["at mongodb+srv://ann:p@ss@db/x", "at mongodb+srv://ann:***@db/x"],
  ["{ authorization: 'Basic YTpi' }", "{ authorization: 'Basic ***' }"],
  ['{"clientSecret":"abc","n":1}', '{"clientSecret":"***","n":1}'],
  ["SET lock token=abc, fencing token: 5; the first pass: done", undefined],
  ["http://host:3000/a@b", undefined],
])("an unregistered secret is redacted by pattern: %s", (text, blanked) => {
  expect(secrets.redactSecrets(text)).toBe(blanked ?? text);
});

test("a cookie's value is redacted outside its header too", () => {
  secrets.registerArgumentSecrets(["Cookie: sid=Zq81kkT11; theme=dark"], "header");
  expect(secrets.redactSecrets("session Zq81kkT11, dark")).toBe("session ***, dark");
});

test("job names that only look like secrets stay distinct after redaction", () => {
  const jobs = ["/pay?token=a1", "/pay?token=b2"];
  expect(secrets.redactRegisteredSecretsIn(jobs)).toEqual(jobs);
});

test("an environment secret is redacted, and its variable name is not reused", () => {
  vi.stubEnv("STRIPE_KEY", "sk_live_1234");
  secrets.registerArgumentSecrets(["STRIPE_KEY=sk_test_1234"], "env");
  expect(secrets.redactSecrets("got sk_live_1234")).toBe("got ***");
  expect(option.shellCommand(["sk_live_1234", "sk_test_1234x"])).toBe(`"$STRIPE_KEY" "\${STRIPE_KEY_2}x"`);
});

test.each(["sk_test_1234", "word"])(
  "two environment variables with the same secret value %s are each redacted under their own name",
  (value) => {
    const words = [`MAIL_KEY=${value}`, `SMS_TOKEN=${value}`];
    secrets.registerArgumentSecrets(words, "env");
    expect(option.shellCommand(words)).toBe(`"MAIL_KEY=$MAIL_KEY" "SMS_TOKEN=$SMS_TOKEN"`);
    const stored = secrets.withSecretPlaceholders({ MAIL_KEY: value, SMS_TOKEN: value });
    expect(stored).toEqual({ MAIL_KEY: "{secret:MAIL_KEY}", SMS_TOKEN: "{secret:SMS_TOKEN}" });
  },
);

test("a secret in --env is printed as the variable of the same name if that holds it, or else as the variable that it was copied from", () => {
  vi.stubEnv("MAIL_KEY", "sk_test_1234");
  vi.stubEnv("SMS_TOKEN", "sk_test_1234");
  const words = ["SMS_TOKEN=sk_test_1234", "PUSH_TOKEN=sk_test_1234"];
  secrets.registerArgumentSecrets(words, "env");
  expect(option.shellCommand(words)).toBe(`"SMS_TOKEN=$SMS_TOKEN" "PUSH_TOKEN=$MAIL_KEY"`);
});

test("the shell expands a secret's variable back to the original argument", () => {
  const word = "a $b `c` \\ \"d\" 'e'! s3kret_f";
  secrets.registerSecret("s3kret", "MINE");
  const env = { MINE: "s3kret" };
  expect(execFileSync("/bin/sh", ["-c", `printf %s ${option.shellQuote(word)}`], { env, encoding: "utf8" })).toBe(word);
});

test("a stored plan's redacted secrets are restored from the environment, or the error names the missing variable", () => {
  secrets.registerArgumentSecrets(["PGPASSWORD=postgres"], "env");
  const plan = { env: { PGPASSWORD: "postgres", PGUSER: "postgres" } };
  const stored = secrets.withSecretPlaceholders(plan);
  expect(stored).toEqual({ env: { PGPASSWORD: "{secret:PGPASSWORD}", PGUSER: "postgres" } });
  expect(() => variables.expandSecretPlaceholders(stored)).toThrow("Set the variable PGPASSWORD");
  vi.stubEnv("PGPASSWORD", "postgres");
  expect(variables.expandSecretPlaceholders(stored)).toEqual(plan);
});

test.each(["/Zq81+kkT11/x=", "(Zq81kk", "hunter2", "$Zq81kk", "Zq{ab}81", "[Zq81kk"])(
  "the value %s is redacted if its environment variable has a secret-like name",
  (value) => {
    vi.stubEnv("SIGNING_SECRET", value);
    expect(secrets.redactSecrets(`got ${value} here`)).toBe("got *** here");
  },
);

test.each(["(Zq81kk", "[Zq81kk", ".Zq81kk"])("the URL password %s is redacted", (password) => {
  expect(secrets.redactSecrets(`postgres://u:${password}@db/x`)).toBe("postgres://u:***@db/x");
});

test("a variable's decoded URL password and each line of a private key are redacted", () => {
  secrets.registerEnvSecrets({ A: "postgres://u:Zq%2381kk@db/x", PRIVATE_KEY: "BEGIN\nMIIEvQIBADANBgkqhki\nEND" });
  expect(secrets.redactSecrets("Zq#81kk MIIEvQIBADANBgkqhki END")).toBe("*** *** END");
});

test.each(["password=(.+)", "password=([a-z]+)", "password=[^ ]+", "password=(?:a|b)", "password=(old|new)"])(
  "the regular expression %s in an option is not mistaken for a secret",
  (pattern) => {
    secrets.registerArgumentSecrets([pattern], "never");
    expect(secrets.redactSecrets(pattern)).toBe(pattern);
  },
);

test.each(INVENTED_SECRETS)("%s is a secret by its value", (name, value, secret) => {
  secrets.registerEnvSecrets({ [name]: value });
  expect(secrets.redactSecrets(`got ${value} and ${secret}`)).not.toContain(secret.slice(-10));
});

test("a secret is redacted when it is cut short", () => {
  secrets.registerEnvSecrets({ MAIL: "live_7f3a9c1e5b2d8f406a1c" });
  expect(secrets.redactSecrets("live_7f3a9c1e5b... and ...2d8f406a1c")).toBe("***... and ...***");
});

test("a very long secret is redacted", () => {
  const bundle = randomBytes(75_000).toString("base64");
  secrets.registerEnvSecrets({ BUNDLE: bundle });
  expect(secrets.redactSecrets(`got ${bundle}`)).toBe("got ***");
});

test.each([
  ["QUEUE", "order-confirmation-emails-v2"],
  ["HANDLER", "sendOrderConfirmationEmail"],
  ["LANG", "en_US.UTF-8"],
  ["SINCE", "2027-01-05T13:00:00Z"],
  ["REGION", "eu-west-1a"],
  ["IMAGE", "node:20.19-alpine3.21"],
  ["API", "https://a1b2c3d4e5f6g7h8i9.execute-api.example/v1/orders"],
  ["PATH", "/nix/store/9x2k4m6p8r0t1v3w5y7z9b1d3f5h7j9l-node/bin:/usr/bin"],
  ["NODE_OPTIONS", "--require /tmp/7f3a9c1e5b2d8f406a1c/preload.js"],
  ["GITHUB_SHA", "7f3a9c1e5b2d8f406a1c7f3a9c1e5b2d8f406a1c"],
])("the setting %s stays visible", (name, value) => {
  secrets.registerEnvSecrets({ [name]: value });
  expect(secrets.redactSecrets(value)).toBe(value);
});
