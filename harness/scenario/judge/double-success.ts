// Two identical requests may both succeed and leave the right data, although a sequential run rejects the second. For a like, that is harmless.
// For a booking, a coupon or a one-time token, the second success is the bug. Their statements can be the same, so only the route can tell them apart.
import type { Answer } from "../outcome.ts";
import { readTimeMs } from "./noise.ts";

/** Operations that set a state and give the caller nothing. Any other operation is assumed to be meant to succeed only once. */
const IDEMPOTENT_OPERATION =
  /^(un)?(like|favou?rite|star|bookmark|follow|mute|archive|publish|hide|enable|disable|delete|remove|logout)s?$/i;

/** Whether two successes came from the same state-setting request, and told both callers the same thing. */
export function isHarmlessDoubleSuccess([first, second]: readonly Answer[]): boolean {
  if (!first || first.action !== second?.action) return false;
  return IDEMPOTENT_OPERATION.test(readOperation(first.action)) && describeResponse(first) === describeResponse(second);
}

/** The last fixed path segment, or the verb of a name in camel case: `like` for `POST /posts/{}/like (2)` and for `POST /graphql likePost`. */
function readOperation(action: string): string {
  const last = action
    .replace(/ \(.*/, "")
    .split(/[ /]/)
    .findLast((part) => part !== "" && part !== "{}");
  return last?.replace(/(?<=[a-z])[A-Z].*/, "") ?? "";
}

/** Serializes a response without its timestamps. Ids and tokens are kept, because two different ones mean that something was issued twice. */
const describeResponse = ({ status, body }: Answer): string =>
  JSON.stringify([status, body], (_, value) => (readTimeMs(value) === undefined ? value : "time"));
