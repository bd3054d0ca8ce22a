/** Encodes a command as a RESP array of bulk strings. */
export function encodeRequest(words: readonly string[]): Buffer {
  return Buffer.from(
    `*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join("")}`,
  );
}

/** Removes the credentials from `HELLO 3 AUTH user password`. */
export function withoutLogin(words: string[]): string[] {
  if (words[0]!.toUpperCase() !== "HELLO") return words;
  const at = words.findIndex((word) => word.toUpperCase() === "AUTH");
  return at < 0 ? words : words.toSpliced(at, 3);
}
