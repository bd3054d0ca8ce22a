import type { Socket } from "node:net";
import PostalMime, { decodeWords } from "postal-mime";
import type { ReceivedCall } from "../../contracts/app-scenario.ts";

const SMTP_REPLIES: Readonly<Record<string, string>> = {
  EHLO: "250-ready\r\n250 AUTH PLAIN",
  AUTH: "235 OK",
  DATA: "354 go on",
  QUIT: "221 bye",
};

/** The part of SMTP that a client needs to hand over a mail. Any login is right. */
export function takeMails(socket: Socket, onMail: (mail: ReceivedCall) => void, failsNow: () => boolean): void {
  let rest = "";
  let recipients: string[] = [];
  /** Undefined: the client sends commands. */
  let lines: string[] | undefined;
  const answer = async (line: string): Promise<string | undefined> => {
    if (lines && line !== ".") return void lines.push(line.replace(/^\./, ""));
    if (lines) onMail(await readMail(recipients, Buffer.from(lines.join("\r\n"), "latin1")));
    lines = undefined;
    const verb = line.slice(0, 4).toUpperCase();
    if (verb === "MAIL" && failsNow()) return "451 try again later";
    if (verb === "MAIL") recipients = [];
    if (verb === "RCPT") recipients.push(/<([^>]*)>/.exec(line)?.[1] ?? "");
    if (verb === "DATA") lines = [];
    return SMTP_REPLIES[verb] ?? "250 OK";
  };
  let lastTurn: Promise<unknown> = Promise.resolve();
  socket.on("error", () => {}).write("220 ready\r\n");
  socket.setEncoding("latin1").on("data", (text: string) => {
    const whole = (rest + text).split("\r\n");
    rest = whole.pop()!;
    for (const line of whole)
      lastTurn = lastTurn
        .then(() => answer(line))
        .then(
          (reply) => reply && socket.write(`${reply}\r\n`),
          () => socket.destroy(),
        );
  });
}

/** The body has the decoded text, and then the HTML. */
async function readMail(recipients: readonly string[], bytes: Buffer): Promise<ReceivedCall> {
  const { headers, text, html } = await PostalMime.parse(bytes);
  return {
    url: `mailto:${recipients.join(",")}`,
    method: "MAIL",
    headers: Object.fromEntries(headers.map(({ key, value }) => [key, decodeWords(value)])),
    body: [text, html].flatMap((part) => part?.replace(/\n$/, "") ?? []).join("\n"),
  };
}
