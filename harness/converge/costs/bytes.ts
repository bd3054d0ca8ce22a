// Measures data as it would be stored or sent. Most applications leave serialization to their transport, so plain data
// counts as JSON.

const isBinary = (value: unknown): value is ArrayBufferView | ArrayBuffer =>
  ArrayBuffer.isView(value) || value instanceof ArrayBuffer;

/**
 * Splits the size of a value into its binary parts, and the JSON text around them. Maps and sets count as arrays.
 * @throws TypeError if the value has a circular reference
 */
export function measureParts(value: unknown): { binaryBytes: number; textBytes: number } {
  if (typeof value === "string") return { binaryBytes: 0, textBytes: Buffer.byteLength(value) };
  let binaryBytes = 0;
  function replace(this: Record<string, unknown>, key: string, item: unknown): unknown {
    if (typeof item !== "object") return typeof item === "bigint" ? Number(item) : item;
    // `item` is the result of `toJSON`, which turns a Buffer into an array of numbers.
    const original = this[key];
    if (!isBinary(original)) return item instanceof Map || item instanceof Set ? [...item] : item;
    binaryBytes += original.byteLength;
    return undefined;
  }
  const textBytes = Buffer.byteLength(JSON.stringify(value, replace) ?? "");
  return { binaryBytes, textBytes };
}

/** @throws TypeError if the value has a circular reference */
export function countBytes(value: unknown): number {
  const { binaryBytes, textBytes } = measureParts(value);
  return binaryBytes + textBytes;
}
