// Without namespaces, any local user can reach the run's Redis, so it has a password. A program may take only a host
// and a port from its environment, or bring a password of its own, so the guard logs in for it.
import type { Socket } from "node:net";
import { encodeRequest, withoutLogin } from "../../redis/encode-request.ts";
import { encodeReply, RequestParser } from "../../redis/resp.ts";

const REDIS_COMMAND = /^\*\d+\r\n/;
const LOGIN = /^\*\d+\r\n\$[45]\r\n(auth|hello)\r\n/i;

const readStart = (chunk: string | Uint8Array): string => Buffer.from(chunk.slice(0, 20)).toString("latin1");

/** Sends AUTH before the socket's first bytes, if those are a Redis command. */
export function logInBeforeFirstCommand(socket: Socket, password: string): void {
  const { write } = socket;
  function writeCommand(chunk: string | Uint8Array, ...rest: unknown[]): boolean {
    const sent = LOGIN.test(readStart(chunk)) ? replaceLogin(Buffer.from(chunk), password) : chunk;
    return Reflect.apply(write, socket, [sent, ...rest]);
  }
  socket.write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
    const isRedis = REDIS_COMMAND.test(readStart(chunk));
    socket.write = isRedis ? writeCommand : write;
    if (isRedis) {
      socket.write(encodeRequest(["AUTH", password]));
      hideFirstReply(socket);
    }
    return Reflect.apply(socket.write, socket, [chunk, ...rest]);
  };
}

/** Clients write a login in one piece. Further commands may follow it. */
function replaceLogin(bytes: Buffer, password: string): Buffer {
  const commands: string[][] = [];
  new RequestParser().push(bytes, commands);
  const encode = (words: string[]): string =>
    encodeReply(words[0]?.toUpperCase() === "AUTH" ? ["AUTH", password] : withoutLogin(words), 2);
  return Buffer.from(commands.map(encode).join(""), "latin1");
}

/** The reply to AUTH is one line, which a fault may deliver in pieces. */
function hideFirstReply(socket: Socket): void {
  const { push } = socket;
  socket.push = (chunk: Buffer | null): boolean => {
    if (chunk === null) return push.call(socket, null);
    const end = chunk.indexOf("\n") + 1;
    if (end === 0) return true;
    socket.push = push;
    return end === chunk.length || socket.push(chunk.subarray(end));
  };
}
