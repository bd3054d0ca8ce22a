// Two identical requests may both succeed and leave the right data, although a sequential run rejects the second. For a
// like, that is harmless. For a booking, a coupon or a one-time token, the second success is the bug. Their statements
// can be the same, so only the route can tell them apart.
import type { Answer } from "../../service/data/outcome.ts";
import { parseTimestampMs } from "./noise.ts";

/**
 * Matches routes that only set a state, so two concurrent calls may both succeed. Any other route, such as redeeming a
 * coupon, is assumed to be single-use.
 */
const IDEMPOTENT_OPERATION =
  /^(un)?(like|favou?rite|star|bookmark|follow|mute|archive|publish|hide|enable|disable|delete|remove|logout)s?$/i;

/**
 * Whether two identical requests may both succeed: the route only sets a state, such as a like, and both callers got
 * the same response.
 */
export function isHarmlessDoubleSuccess([first, second]: readonly Answer[]): boolean {
  if (!first || first.action !== second?.action) return false;
  return (
    IDEMPOTENT_OPERATION.test(extractOperationName(first.action)) &&
    serializeWithoutTimestamps(first) === serializeWithoutTimestamps(second)
  );
}

/** Extracts the operation from a route name: `like` for both `POST /posts/{}/like (2)` and `POST /graphql likePost`. */
function extractOperationName(action: string): string {
  const last = action
    .replace(/ \(.*/, "")
    .split(/[ /]/)
    .findLast((part) => part !== "" && part !== "{}");
  return last?.replace(/(?<=[a-z])[A-Z].*/, "") ?? "";
}

/**
 * Serializes a response without its timestamps. Ids and tokens are kept, because two different ones mean that something
 * was issued twice.
 */
const serializeWithoutTimestamps = ({ status, body }: Answer): string =>
  JSON.stringify([status, body], (_, value) => (parseTimestampMs(value) === undefined ? value : "time"));
