/**
 * Returns the result of `read`, or `fallback` if it throws. Use it only where a failure is expected and its cause does
 * not matter.
 */
export function tryOr<Value, Fallback = Value>(read: () => Value, fallback: Fallback): Value | Fallback {
  try {
    return read();
  } catch {
    return fallback;
  }
}

/** Parses JSON, and returns undefined if the text is not valid JSON. */
export const tryParseJson = (text: string): unknown => tryOr(() => JSON.parse(text), undefined);
