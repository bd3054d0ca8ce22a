import { extname } from "node:path";
import type { ConfiguredModule } from "../../contracts/module-ref.ts";
import { messageOf } from "../../core/errors.ts";
import { readModuleSource } from "../../core/text-file.ts";
import { awaitWithIdleTimeout, createFailureChannel, TIMED_OUT } from "../../core/waiting.ts";
import { createNonJavaScriptLock } from "../../lock/bridge/bridged-lock.ts";
import { BRIDGE_GUIDE_PATH, detectLockLanguage } from "../../lock/bridge/languages.ts";
import { capabilitiesOfLock, SAMPLE_LOCK_NAME } from "../../lock/worker/verify-lock.ts";
import type { LockProbeResult } from "./make-lock.ts";
import { startStubRedis } from "./stub-redis.ts";

const OPTIONS = ["interpreter", "renews", "bridge"];
const USE_THE_ADDRESS =
  "The lock's Redis client must read the address from REDIS_URL, or from REDIS_HOST and REDIS_PORT";

/** Calls a non-JavaScript lock once, to check that the lock loads and connects to the supplied Redis address. */
export async function probeNonJavaScriptLock(
  module: Omit<ConfiguredModule, "name">,
  waitMs: number,
): Promise<LockProbeResult> {
  const { path, options = {} } = module;
  const language = detectLockLanguage(module);
  const example = language ? `\`npx harness init ${language.name}\` writes a lock and its bridge ` : "See the guide ";
  const refuse = (problem: string): LockProbeResult => ({
    flaw: `${problem.replace(/\.$/, "")}. ${example}(${BRIDGE_GUIDE_PATH})`,
  });
  const unknown = Object.keys(options).find((name) => !OPTIONS.includes(name));
  if (unknown !== undefined)
    return refuse(`A ${extname(path)} lock has no option "${unknown}". It takes ${OPTIONS.join(", ")}`);
  // Only Node's connections can be redirected, so never start a non-JavaScript lock that may have a hard-coded Redis
  // address.
  if (language && !/REDIS_(URL|PORT)/.test(readModuleSource(path)))
    return refuse(
      `${path} does not mention REDIS_URL. ${USE_THE_ADDRESS}. If another file reads it, mention REDIS_URL in a comment to skip this check`,
    );

  const { promise: connected, resolve } = Promise.withResolvers<true>();
  const nodes = [{ host: "127.0.0.1", port: await startStubRedis(() => resolve(true)), db: 0 }];
  const context = { nodes, keyPrefix: "holdfast-probe:", clock: Date, options };
  const { broken, breakWith } = createFailureChannel();
  try {
    const lock = await awaitWithIdleTimeout(waitMs, createNonJavaScriptLock(module, context, breakWith));
    if (lock === TIMED_OUT) return refuse(`${path} was not ready after ${waitMs / 1_000} s`);
    const answer = lock.acquire(SAMPLE_LOCK_NAME, 1_000, { signal: new AbortController().signal });
    const first = await awaitWithIdleTimeout(waitMs, Promise.race([connected, answer, broken]));
    if (first === true) return { capabilities: capabilitiesOfLock(lock) };
    const error = first !== TIMED_OUT && "error" in first ? ` It threw ${messageOf(first.error)}.` : "";
    return refuse(`${path} did not connect to the Redis that it was given.${error} ${USE_THE_ADDRESS}`);
  } catch (error) {
    const other = language ? `. For another ${language.interpreter}, write --lock '${path}(interpreter=PATH)'` : "";
    return refuse(`${path} could not be loaded: ${messageOf(error).replace(/\.$/, "")}${other}`);
  }
}
