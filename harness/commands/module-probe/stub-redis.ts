import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { toDelayMs } from "../../core/waiting.ts";
import type { RedisModel } from "../../simulation/redis/model.ts";

/** A command for the probe's key in the JSON of a REST API, such as that of Upstash. */
const REST_COMMAND = /^POST .*\["(set|setnx|get|eval|evalsha)",.*holdfast[\d-]+probe/is;
/** An HTTP request gets no answer. Its connection ends once its body has had this long to arrive. */
const BODY_WAIT_MS = 500;

/** Starts a server for a module that connects while it loads, and may wait for an answer. Returns its port. */
export async function startStubRedis(
  onConnection: () => void = () => {},
  onRestCommand: () => void = () => {},
): Promise<number> {
  let model: Promise<RedisModel> | undefined;
  const server = createServer({ noDelay: true }, async (socket) => {
    socket.on("error", () => {});
    model ??= createModel();
    serve(socket, await model, onRestCommand);
  }).listen(0, "127.0.0.1");
  server.on("connection", onConnection);
  await once(server.unref(), "listening");
  return (server.address() as AddressInfo).port;
}

async function createModel(): Promise<RedisModel> {
  // Most modules never connect.
  const { RedisModel } = await import("../../simulation/redis/model.ts");
  return new RedisModel({
    nowMs: Date.now,
    schedule(atMs, run) {
      const timer = setTimeout(run, toDelayMs(atMs - Date.now()));
      return () => clearTimeout(timer);
    },
  });
}

function serve(socket: Socket, model: RedisModel, onRestCommand: () => void): void {
  const connection = model.connect(
    (bytes) => void socket.write(bytes),
    () => void socket.end(),
    "probe",
  );
  let httpRequest = "";
  socket.on("timeout", () => socket.destroy());
  socket.on("data", (bytes: Buffer) => {
    if (httpRequest === "" && !String(bytes).startsWith("POST ")) return connection.receive(bytes);
    httpRequest += bytes;
    socket.setTimeout(BODY_WAIT_MS);
    if (REST_COMMAND.test(httpRequest)) onRestCommand();
  });
}
