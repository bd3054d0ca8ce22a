// @module-tag gate
// @module-tag build

import { once } from "node:events";
import net from "node:net";
import { execa } from "execa";
import { createTransport } from "nodemailer";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { makeCertificate } from "../../harness/core/tls/certificate.ts";
import { serveMail } from "../../harness/service/providers/mail/entry.ts";
import { findPython } from "../support/interpreters.ts";
import { until } from "../support/run-harness.ts";

const certificate = makeCertificate();
const host = "127.0.0.1";
const TEXT = "Grüße, Ann\n.\n..and a line with dots";
const MAIL = { from: "shop@example.com", to: "ann@example.com", bcc: "bob@example.com", subject: "Grüße", text: TEXT };
const RECEIVED = { url: "mailto:ann@example.com,bob@example.com", headers: { subject: "Grüße" }, body: TEXT };

async function startStub(more = {}) {
  const mails = [];
  const sockets = [];
  const mailbox = { offersStartTls: false, shouldInjectFailure: () => false, add: (mail) => mails.push(mail), ...more };
  const server = net
    .createServer(serveMail(mailbox, certificate, more.hidesAuth))
    .on("connection", (socket) => sockets.push(socket));
  onTestFinished(() => void server.close());
  await once(server.listen(0, host), "listening");
  const { port } = server.address();
  return {
    port,
    mails,
    sockets,
    send: (options, mail = MAIL) => createTransport({ host, port, ...options }).sendMail(mail),
  };
}

describe("the SMTP stub with Nodemailer", () => {
  const auth = { user: "shop", pass: "secret" };
  test.each([
    ["no login", {}],
    ["AUTH PLAIN", { auth, authMethod: "PLAIN" }],
    ["AUTH LOGIN", { auth, authMethod: "LOGIN" }],
    ["XOAUTH2", { auth: { type: "OAuth2", user: "shop", accessToken: "token" } }],
    ["STARTTLS that was not offered", { auth, requireTLS: true, tls: { ca: certificate.cert } }],
  ])("receives a mail sent with %s", async (_, options) => {
    const { mails, send } = await startStub();
    await send(options);
    expect(mails).toMatchObject([RECEIVED]);
  });

  test.each([{ user: "", pass: "" }, { user: "shop" }, auth])(
    "receives a mail from a client with the credentials %j when it does not advertise AUTH",
    async (login) => {
      const { mails, send } = await startStub({ hidesAuth: true });
      await send({ auth: login });
      expect(mails).toMatchObject([RECEIVED]);
    },
  );

  test("receives a mail whose addresses have no domain", async () => {
    const { mails, send } = await startStub();
    await send({}, { ...MAIL, envelope: { from: { address: "shop" }, to: [{ address: "ann" }] } });
    expect(mails).toMatchObject([{ url: "mailto:ann" }]);
  });

  test("returns 451 for an injected failure, and accepts the retry", async () => {
    const { mails, send } = await startStub({ shouldInjectFailure: vi.fn(() => false).mockReturnValueOnce(true) });
    await expect(send()).rejects.toMatchObject({ responseCode: 451 });
    await send();
    expect(mails).toHaveLength(1);
  });

  test("keeps working after a client rejects its certificate", async () => {
    const { mails, send } = await startStub({ offersStartTls: true });
    await expect(send()).rejects.toThrow("self-signed");
    await send({ ignoreTLS: true });
    expect(mails).toHaveLength(1);
  });
});

const python = findPython();
describe.skipIf(!python)("the SMTP stub with Python's smtplib", () => {
  test.each([
    ["no login", "pass"],
    ["AUTH PLAIN", 'smtp.auth("PLAIN", smtp.auth_plain, initial_response_ok=False)'],
    ["AUTH LOGIN", 'smtp.auth("LOGIN", smtp.auth_login)'],
    ["STARTTLS", 'smtp.starttls(context=ssl.create_default_context(cadata=sys.argv[1])); smtp.login("shop", "secret")'],
  ])("receives a mail sent with %s", async (_, step) => {
    const { port, mails } = await startStub({ offersStartTls: true });
    const code = `import smtplib, ssl, sys
from email.message import EmailMessage
mail = EmailMessage()
mail["From"], mail["To"], mail["Bcc"], mail["Subject"] = "shop@example.com", "ann@example.com", "bob@example.com", "Grüße"
mail.set_content(${JSON.stringify(TEXT)})
with smtplib.SMTP("${host}", ${port}, local_hostname="localhost") as smtp:
    smtp.user, smtp.password = "shop", "secret"
    smtp.ehlo()
    ${step}
    smtp.send_message(mail)`;
    await execa(python, ["-", certificate.cert], { input: code });
    expect(mails).toMatchObject([RECEIVED]);
  });
});

test("the SMTP stub sends its greeting without waiting for a timer", async () => {
  const { port } = await startStub();
  vi.useFakeTimers({ toFake: ["setTimeout"] });
  onTestFinished(() => vi.useRealTimers());
  const client = net.connect(port, host);
  expect(String(await once(client, "data"))).toMatch(/^220 /);
  client.destroy();
});

test("the SMTP stub discards a mail if the connection breaks during DATA", async () => {
  const { port, mails, sockets, send } = await startStub();
  const client = net.connect(port, host);
  for (const line of [
    "EHLO shop",
    "MAIL FROM:<shop@example.com>",
    "RCPT TO:<eve@example.com>",
    "DATA",
    "Subject: half",
  ]) {
    await once(client, "data");
    client.write(`${line}\r\n`);
  }
  client.resetAndDestroy();
  await until(() => sockets[0].closed);
  await send();
  expect(mails).toMatchObject([RECEIVED]);
});

test("the SMTP stub omits PIPELINING and STARTTLS by default, so that stored counterexamples replay unchanged", async () => {
  const client = net.connect((await startStub()).port, host);
  await once(client, "data");
  client.write("EHLO shop\r\n");
  const offers = String(await once(client, "data"));
  client.destroy();
  expect(offers).toContain("AUTH PLAIN");
  expect(offers).not.toMatch(/PIPELINING|STARTTLS/);
});
