// The stub for a mail server. This is a file of its own in the build, so that only a scenario with such a stub loads its libraries.
import type { Socket } from "node:net";
import PostalMime, { decodeWords } from "postal-mime";
import { SMTPServer, type SMTPServerOptions } from "smtp-server";
import { SMTPConnection } from "smtp-server/lib/smtp-connection.js";
import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import type { Certificate } from "../../core/tls/certificate.ts";
import type { Mailbox } from "../play/stubs.ts";

/** The maximum timer delay, so that the SMTP stub never closes an idle connection. */
const IDLE_TIMEOUT_MS = 2 ** 31 - 1;

/** Skips smtp-server's fixed 100 ms greeting delay. A waiting service would look idle, and the delay would shift the timing of stored counterexamples. */
class NoDelayConnection extends SMTPConnection {
  /** Leaves AUTH out of the reply to EHLO. A login is still accepted. */
  hidesAuth = false;

  override send(...[code, lines, context]: Parameters<SMTPConnection["send"]>): void {
    const shown =
      this.hidesAuth && Array.isArray(lines) ? lines.filter((line) => !String(line).startsWith("AUTH ")) : lines;
    super.send(code, shown, context);
  }

  override init(): void {
    this._setListeners(() => this.connectionReady());
  }

  /** The library refuses an address without a domain, even if it is told to be lenient. Test data often has such addresses. */
  override _parseAddressCommand(name: string, command: Buffer): ReturnType<SMTPConnection["_parseAddressCommand"]> {
    return (
      super._parseAddressCommand(name, command) || { address: /<(.*)>/.exec(String(command))?.[1] ?? "", args: false }
    );
  }
}

/** In a simulation, `tls.connect` gives a plain connection. So the dialogue goes on in plain text after STARTTLS. */
class SimulatedConnection extends NoDelayConnection {
  override upgrade(done: () => void): void {
    this.secure = true;
    done();
  }
}

/** Returns the function that takes a client's connection. @param certificate undefined: the clients run in a simulation */
export function serveMail(mailbox: Mailbox, certificate?: Certificate, hidesAuth = false): (socket: Socket) => void {
  const Connection = certificate ? NoDelayConnection : SimulatedConnection;
  let server: SMTPServer | undefined;
  return (socket) => {
    server ??= new SMTPServer({ ...makeOptions(mailbox), ...certificate });
    // Without an id, the library would draw one from the random numbers of the simulation. A fault may break the connection.
    Object.assign(new Connection(server, socket, { id: "stand-in" }), { hidesAuth })
      .on("error", () => {})
      .init();
  };
}

/** The SMTP stub accepts any credentials, and clients that do not authenticate. */
const makeOptions = ({ offersStartTls, shouldInjectFailure, add }: Mailbox): SMTPServerOptions => ({
  name: "localhost",
  logger: false,
  disableReverseLookup: true,
  socketTimeout: IDLE_TIMEOUT_MS,
  lenientAddressParsing: true,
  // A client that pipelines sends fewer packets, and in virtual time that would move the events of stored counterexamples.
  hidePIPELINING: true,
  hideSTARTTLS: !offersStartTls,
  authMethods: ["PLAIN", "LOGIN", "XOAUTH2"],
  authOptional: true,
  allowInsecureAuth: true,
  onAuth: (_login, _session, done) => done(null, { user: "anyone" }),
  onMailFrom: (_sender, _session, done) =>
    done(shouldInjectFailure() ? Object.assign(new Error("try again later"), { responseCode: 451 }) : null),
  onData(stream, { envelope }, done) {
    const recipients = envelope.rcptTo.map(({ address }) => address);
    stream
      .toArray()
      .then(async (chunks) => add(await readMail(recipients, Buffer.concat(chunks))))
      .then(() => done(), done);
  },
});

/** The body has the decoded text, and then the HTML. */
async function readMail(recipients: readonly string[], bytes: Buffer): Promise<ReceivedCall> {
  // The last line break belongs to the dot that ends the mail.
  const { headers, text, html } = await PostalMime.parse(bytes.subarray(0, -"\r\n".length));
  return {
    url: `mailto:${recipients.join(",")}`,
    method: "MAIL",
    headers: Object.fromEntries(headers.map(({ key, value }) => [key, decodeWords(value)])),
    body: [text, html].flatMap((part) => part?.replace(/\n$/, "") ?? []).join("\n"),
  };
}
