import { expect, test } from "vitest";
import { readEnvDefaults } from "../../harness/core/env-defaults.ts";
import { project } from "../support/simulations/project.ts";

const read = (lines, files = {}, environment = {}) =>
  readEnvDefaults(".env.example", project({ ".env.example": lines.join("\n"), ...files }), environment);

test("the environment and .env win", () => {
  expect(read(["A=1", "B=1", "C=$A$B"], { ".env": "A=2" }, { B: "3" })).toEqual({ C: "23" });
});

test("empty addresses and secrets get test values", () => {
  expect(read(["DB_HOST=", "JWT_SECRET=", "PAY_URL=", "DEBUG=", "REDIS_PASSWORD=yours"])).toEqual({
    DB_HOST: "localhost",
    JWT_SECRET: expect.stringMatching(/^\w{32}$/),
    PAY_URL: "https://service.example",
    DEBUG: "",
    REDIS_PASSWORD: "",
  });
});

test("a $ is kept in single quotes, in a value of the environment, and before a word that names no variable", () => {
  expect(read(["A=1", "B='x$A'", "C=pa$word", "D=$E"], {}, { E: "$A" })).toEqual({
    A: "1",
    B: "x$A",
    C: "pa$word",
    D: "$A",
  });
});

test("a file that is not UTF-8 is rejected", () => {
  const folder = project({ ".env.example": Buffer.from("A=caf\u00e9", "latin1") });
  expect(() => readEnvDefaults(".env.example", folder, {})).toThrow("UTF-8");
});

test("a missing file is a usage error", () => {
  expect(() => readEnvDefaults("nowhere", project({}), {})).toThrow("--env-defaults nowhere: there is no such file");
});

test("a stage's file counts if it is the one named", () => {
  expect(readEnvDefaults(".env.test", project({ ".env.test": "A=1" }), {})).toEqual({ A: "1" });
});

test("a template does not put the program into production mode", () => {
  expect(read(["NODE_ENV=production", "STAGE=production"])).toEqual({ NODE_ENV: "development", STAGE: "production" });
  expect(read(["NODE_ENV=test"])).toEqual({ NODE_ENV: "test" });
});
