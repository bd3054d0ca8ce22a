import { type AddressInfo, createServer, type Socket } from "node:net";
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import type { Sim } from "../../contracts/simulation.ts";
import type { Scene } from "../../simulation/scene/scene.ts";
import type { Scenario } from "./load.ts";

export interface StandIns {
  /** What they have carried out. */
  received: ReceivedCall[];
  /** The stand-in for this host answers its next call with an error, and does not carry it out. */
  failing?: string | undefined;
  hasFailed: boolean;
}

/** Starts the outside services of a scenario. */
export function startStandIns({ services = {} }: Scenario, sim: Sim, { switchboard }: Scene): StandIns {
  const received: ReceivedCall[] = [];
  const standIns: StandIns = { received, hasFailed: false };
  const failsNow = (host: string): boolean => {
    if (standIns.failing !== host || standIns.hasFailed) return false;
    standIns.hasFailed = true;
    return true;
  };
  switchboard.adviseStandIn = (host, speaksHttp) =>
    speaksHttp
      ? `Add to the scenario: services: { "${host}": () => Response.json({}) }.`
      : `If it is a mail server, add to the scenario: services: { "${host}": "smtp" }. Other protocols are not simulated.`;
  for (const [host, answer] of Object.entries(services)) {
    if (answer === "smtp") {
      const server = createServer((socket) => takeMails(socket, received, () => failsNow(host))).listen(0);
      switchboard.addStandIn(host, (client) =>
        switchboard.ownPorts.get((server.address() as AddressInfo).port)!(client),
      );
      continue;
    }
    sim.service(host, async (request) => {
      if (failsNow(host)) return Response.json({ error: "Service Unavailable" }, { status: 503 });
      const { url, method, headers } = request;
      received.push({ url, method, headers: Object.fromEntries(headers), body: await request.clone().text() });
      return await answer(request);
    });
  }
  return standIns;
}

/** The part of SMTP that a client needs to hand over a mail. Any login is right. */
function takeMails(socket: Socket, received: ReceivedCall[], failsNow: () => boolean): void {
  let rest = "";
  let recipients: string[] = [];
  /** Undefined: the client sends commands. */
  let lines: string[] | undefined;
  const answer = (line: string): string | undefined => {
    if (lines && line !== ".") return void lines.push(line.replace(/^\./, ""));
    if (lines) received.push(readMail(recipients, lines.join("\n")));
    lines = undefined;
    const verb = line.slice(0, 4).toUpperCase();
    if (verb === "MAIL" && failsNow()) return "451 try again later";
    if (verb === "MAIL") recipients = [];
    if (verb === "RCPT") recipients.push(/<([^>]*)>/.exec(line)?.[1] ?? "");
    if (verb === "DATA") lines = [];
    return SMTP_REPLIES[verb] ?? "250 OK";
  };
  socket.on("error", () => {}).write("220 ready\r\n");
  socket.setEncoding("utf8").on("data", (text: string) => {
    const whole = (rest + text).split("\r\n");
    rest = whole.pop()!;
    for (const reply of whole.map(answer)) if (reply) socket.write(`${reply}\r\n`);
  });
}

const SMTP_REPLIES: Readonly<Record<string, string>> = {
  EHLO: "250-ready\r\n250 AUTH PLAIN",
  AUTH: "235 OK",
  DATA: "354 go on",
  QUIT: "221 bye",
};

function readMail(recipients: readonly string[], text: string): ReceivedCall {
  const [head = "", ...parts] = text.split("\n\n");
  const fields = [...head.replace(/\n[ \t]+/g, " ").matchAll(/^([\w-]+): ?(.*)$/gm)];
  const headers = Object.fromEntries(fields.map(([, name = "", value = ""]) => [name.toLowerCase(), value]));
  const body = parts.join("\n\n");
  const isQuoted = /^content-transfer-encoding: quoted-printable/im.test(text);
  return { url: `mailto:${recipients.join(",")}`, method: "MAIL", headers, body: isQuoted ? unquote(body) : body };
}

function unquote(text: string): string {
  const decode = (bytes: string) => Buffer.from(bytes.replaceAll("=", ""), "hex").toString();
  return text.replaceAll("=\n", "").replace(/(?:=[\dA-F]{2})+/g, decode);
}
