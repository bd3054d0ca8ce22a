import type { ByteConnection } from "../../core/wire.ts";
import { encodeReply, RequestParser } from "../../redis/resp.ts";

const LOGIN = /^\*\d+\r\n\$[45]\r\n(auth|hello)\r\n/i;

/** Rewrites Redis logins to the `default` user, which accepts any password. Each chunk must be one whole command. */
export const withAnyLogin = (server: ByteConnection): ByteConnection => ({
  receive: (bytes) => server.receive(LOGIN.test(bytes.toString("latin1", 0, 20)) ? asDefaultUser(bytes) : bytes),
  finished: () => server.finished(),
  lost: () => server.lost(),
});

function asDefaultUser(bytes: Buffer): Buffer {
  const commands: string[][] = [];
  new RequestParser().push(bytes, commands);
  const [words = []] = commands;
  const auth = words.findIndex((word) => word.toUpperCase() === "AUTH");
  if (auth === 0 && words.length === 2) words.splice(1, 0, "default");
  else if (auth >= 0 && words.length > auth + 2) words[auth + 1] = "default";
  else return bytes;
  return Buffer.from(encodeReply(words, 2), "latin1");
}
