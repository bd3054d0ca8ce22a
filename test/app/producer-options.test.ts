// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { findProducerOptions } from "../../harness/commands/scan/producer-options.ts";
import { project } from "../support/simulations/project.ts";

const HEAD = 'import { Queue, Worker } from "bullmq"; import { unknown } from "elsewhere";';
const add = (options = "", ofQueue = "{}") =>
  `new Queue("mail", ${ofQueue}).add("send", {}${options && `, ${options}`});`;

test.each([
  ["no options", add(), { attempts: 1 }],
  ["its own options", add("{ attempts: 3, backoff: 500, priority: unknown }"), { attempts: 3, backoff: 500 }],
  ["the queue's defaults", add("{ delay: 1 }", "{ defaultJobOptions: { attempts: 4 } }"), { attempts: 4 }],
  ["unknown options", add("unknown"), undefined],
  ["an unknown spread", add("{ ...unknown }"), undefined],
  ["unknown options of the queue", add("", "unknown"), undefined],
  ["an unknown spread into the queue's options", add("", "{ ...unknown }"), undefined],
  ["unknown defaults", add("", "{ defaultJobOptions: unknown }"), undefined],
  ["an unknown backoff", add("{ attempts: 3, backoff: { delay: unknown } }"), undefined],
  ["known attempts, beside a spread that may hold a backoff", add("{ ...unknown, attempts: 3 }"), undefined],
  ["a second producer that differs", add() + add("{ attempts: 2 }"), undefined],
  ["only the worker's own follow-up job", `new Worker("mail", () => { ${add()} });`, undefined],
])("a producer with %s", (_, source, expected) => {
  const cwd = project({ "package.json": "{}", "producer.mjs": HEAD + source });
  expect(findProducerOptions(cwd, "mail", undefined)?.jobOptions).toEqual(expected);
});
