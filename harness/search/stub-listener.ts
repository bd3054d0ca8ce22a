import type { RequestListener } from "node:http";
import { isAssertionError } from "./properties.ts";

function bodyOf(stream: NodeJS.ReadableStream): Promise<Buffer> {
  const chunks: Buffer[] = [];
  return new Promise((resolve, reject) => {
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.on("end", () => resolve(Buffer.concat(chunks))).on("error", reject);
  });
}

const pairsOf = (raw: readonly string[]): [string, string][] =>
  raw.flatMap((name, index) => (index % 2 === 0 ? [[name, raw[index + 1]!] as [string, string]] : []));

/** Adapts a stub handler to a `node:http` listener. @param failed receives assertion failures from the handler */
export function toRequestListener(
  handler: (request: Request, isOpen: () => boolean) => Response | Promise<Response>,
  failed: (error: unknown) => void,
): RequestListener {
  return async (incoming, outgoing) => {
    try {
      const body = await bodyOf(incoming);
      const request = new Request(`http://${incoming.headers.host}${incoming.url}`, {
        method: incoming.method!,
        headers: pairsOf(incoming.rawHeaders),
        body: body.length > 0 ? body : null,
      });
      const response = await handler(request, () => !incoming.socket.destroyed);
      // Send the immediately available parts of the response in one packet.
      const { socket } = incoming;
      socket.cork();
      process.nextTick(() => socket.uncork());
      outgoing.writeHead(response.status, [...response.headers].flat()).flushHeaders();
      for await (const chunk of response.body ?? []) {
        if (outgoing.destroyed) break;
        outgoing.write(chunk);
      }
      outgoing.end();
    } catch (error) {
      // A stub may throw to simulate a broken connection. Only failed assertions and programming errors fail the test.
      if (isAssertionError(error) || error instanceof TypeError || error instanceof ReferenceError) failed(error);
      outgoing.destroy();
    }
  };
}
