// The stub SMTP server. This file is a separate bundle entry, so that the mail libraries load only if a scenario stubs
// a mail server.
import type { Socket } from "node:net";
import PostalMime, { decodeWords } from "postal-mime";
import { SMTPServer, type SMTPServerOptions } from "smtp-server";
import { SMTPConnection } from "smtp-server/lib/smtp-connection.js";
import type { ReceivedCall } from "../../../contracts/app-scenario.ts";
import type { Certificate } from "../../../core/tls/certificate.ts";
import type { Mailbox } from "../stubs.ts";

/** The maximum timer delay, so that the SMTP stub never closes an idle connection. */
const IDLE_TIMEOUT_MS = 2 ** 31 - 1;

/** Not an SMTP code: it tells the connection to close instead of replying. */
const HANG_UP_CODE = 999;
const TRY_LATER_CODE = 451;
const toSmtpError = (responseCode: number): Error => Object.assign(new Error("try again later"), { responseCode });

/**
 * An SMTP connection without smtp-server's 100 ms greeting delay, during which the tested service would look idle. The
 * delay would also break stored replays.
 */
class NoDelayConnection extends SMTPConnection {
  /** Leaves AUTH out of the reply to EHLO. A login is still accepted. */
  hidesAuth = false;

  override send(...[code, lines, context]: Parameters<SMTPConnection["send"]>): void {
    if (code === HANG_UP_CODE) return void this.close();
    const shown =
      this.hidesAuth && Array.isArray(lines) ? lines.filter((line) => !String(line).startsWith("AUTH ")) : lines;
    super.send(code, shown, context);
  }

  override init(): void {
    this._setListeners(() => this.connectionReady());
  }

  /** Accepts addresses without a domain, which test data often has. smtp-server rejects them even in lenient mode. */
  override _parseAddressCommand(name: string, command: Buffer): ReturnType<SMTPConnection["_parseAddressCommand"]> {
    return (
      super._parseAddressCommand(name, command) || { address: /<(.*)>/.exec(String(command))?.[1] ?? "", args: false }
    );
  }
}

/**
 * An SMTP connection that stays in plain text after STARTTLS, because `tls.connect` does not encrypt in a simulation.
 */
class SimulatedConnection extends NoDelayConnection {
  override upgrade(done: () => void): void {
    this.secure = true;
    done();
  }
}

/** Creates the SMTP stub's connection handler. @param certificate undefined if the clients run in a simulation */
export function serveMail(mailbox: Mailbox, certificate?: Certificate, hidesAuth = false): (socket: Socket) => void {
  const Connection = certificate ? NoDelayConnection : SimulatedConnection;
  let server: SMTPServer | undefined;
  return (socket) => {
    server ??= new SMTPServer({ ...makeSmtpOptions(mailbox), ...certificate });
    // Give the connection a fixed id, because generating one would use up the simulation's seeded random numbers.
    // Ignore socket errors, which injected faults cause.
    Object.assign(new Connection(server, socket, { id: "stand-in" }), { hidesAuth })
      .on("error", () => {})
      .init();
  };
}

const closedSessions = new WeakSet<object>();

/** The SMTP stub accepts any credentials, and clients that do not authenticate. */
const makeSmtpOptions = ({ offersStartTls, shouldInjectFailure, add }: Mailbox): SMTPServerOptions => ({
  name: "localhost",
  logger: false,
  disableReverseLookup: true,
  socketTimeout: IDLE_TIMEOUT_MS,
  lenientAddressParsing: true,
  // Disable SMTP pipelining. Stored failing runs were recorded without it, and would not replay with a different number
  // of packets.
  hidePIPELINING: true,
  hideSTARTTLS: !offersStartTls,
  authMethods: ["PLAIN", "LOGIN", "XOAUTH2"],
  authOptional: true,
  allowInsecureAuth: true,
  onAuth: (_login, _session, done) => done(null, { user: "anyone" }),
  onMailFrom: (_sender, _session, done) => done(shouldInjectFailure() ? toSmtpError(TRY_LATER_CODE) : null),
  onClose: (session) => void closedSessions.add(session),
  onData(stream, session, done) {
    const recipients = session.envelope.rcptTo.map(({ address }) => address);
    stream
      .toArray()
      .then(async (chunks) =>
        add(await readMail(recipients, Buffer.concat(chunks)), () => !closedSessions.has(session)),
      )
      .then(
        (fault) =>
          done(typeof fault === "string" ? toSmtpError(fault === "lost reply" ? HANG_UP_CODE : TRY_LATER_CODE) : null),
        done,
      );
  },
});

/** Parses an email into a recorded call, whose body is the decoded text followed by the HTML. */
async function readMail(recipients: readonly string[], bytes: Buffer): Promise<ReceivedCall> {
  // Drop the final line break, which is part of SMTP's end-of-data marker.
  const { headers, text, html } = await PostalMime.parse(bytes.subarray(0, -"\r\n".length));
  return {
    url: `mailto:${recipients.join(",")}`,
    method: "MAIL",
    headers: Object.fromEntries(headers.map(({ key, value }) => [key, decodeWords(value)])),
    body: [text, html].flatMap((part) => part?.replace(/\n$/, "") ?? []).join("\n"),
  };
}
