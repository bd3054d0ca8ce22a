// Names the route of a request, without knowing the framework.
import { parseBody } from "../outcome.ts";

/** A version such as `v1` has a digit, too. */
const LOOKS_LIKE_ID = /^\d+$|\d.*\d.*\d|^[^-_]{21,}$|^.{41,}$|[@%]/;

/**
 * Example: `POST /repos/ann/issues/7?x=1`, whose statements had the value `ann`. Returns `POST /repos/{}/issues/{}`.
 * @param isValue true for a part of the path that the service has sent to its database
 */
export function nameRoute(method: string, url: string, isValue: (part: string) => boolean = () => false): string {
  const parts = url.split("?", 1)[0]!.split("/");
  // The first part names a resource, also if a column has the same word as its value.
  const isParameter = (part: string, index: number) =>
    LOOKS_LIKE_ID.test(part) || (index > 1 && part !== "" && isValue(part));
  return `${method} ${parts.map((part, index) => (isParameter(part, index) ? "{}" : part)).join("/")}`;
}

/** The operation of a GraphQL request, since all of them have one route. */
export function nameOperation(body: Buffer): string | undefined {
  if (body[0] !== "{".charCodeAt(0)) return undefined;
  const { query } = Object(parseBody(body.toString()));
  return typeof query === "string" ? /^[^{]{0,2000}\{\s*(?:\w+\s*:\s*)?(\w+)/.exec(query)?.[1] : undefined;
}
