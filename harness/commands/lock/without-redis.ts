import { isGiven, type Resolved } from "../../core/config/option.ts";
import { HarnessError } from "../../core/errors.ts";
import type { RequestContext } from "../request.ts";
import type { LockRequest } from "./request.ts";
import { type lockTable, makeLockRequest } from "./request.ts";

/**
 * The same run in virtual time, for a machine on which no Redis can be had.
 * @param error what ended the real run
 * @throws that error, if it has another reason, or if the options ask for real processes or cannot be simulated
 */
export async function makeRequestWithoutRedis(
  error: unknown,
  { values, texts, origins, ...rest }: Resolved<typeof lockTable>,
  context: RequestContext,
): Promise<LockRequest> {
  if (!(error instanceof HarnessError) || error.code !== "NO_REDIS" || isGiven(origins.virtual)) throw error;
  const options = {
    ...rest,
    values: { ...values, virtual: true },
    texts: { ...texts, virtual: ["true"] },
    origins: { ...origins, virtual: { kind: "derived", detail: "no Redis was found" } as const },
  };
  const request = await makeLockRequest(options, context).catch((refusal: unknown) => {
    throw refusal instanceof HarnessError ? error : refusal;
  });
  return { ...request, lacksRedis: true };
}
