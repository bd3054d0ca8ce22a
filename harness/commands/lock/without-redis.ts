import { isSetByUser, type ResolvedOptions } from "../../core/config/option.ts";
import { HarnessError } from "../../core/errors.ts";
import type { lockOptionTable } from "../config/option-tables.ts";
import type { CommandRequestContext } from "../request.ts";
import type { LockRequest } from "./request.ts";
import { makeLockRequest } from "./request.ts";

/**
 * Builds the same request for virtual time, as a fallback when no Redis is available.
 * @param error the error that ended the real run
 * @throws that error, if it has another cause, or if the options require real processes
 */
export async function makeRequestWithoutRedis(
  error: unknown,
  { values, texts, origins, ...rest }: ResolvedOptions<typeof lockOptionTable>,
  context: CommandRequestContext,
): Promise<LockRequest> {
  if (!(error instanceof HarnessError) || error.code !== "NO_REDIS" || isSetByUser(origins.virtual)) throw error;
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
