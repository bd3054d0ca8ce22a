import type { ReceivedCall, StandIn, StandInTools } from "../../contracts/app-scenario.ts";
import { isTelemetry } from "../../core/host-names.ts";
import { readIdempotencyKey } from "../../core/idempotency.ts";
import { withoutIds } from "../../core/words.ts";
import type { Scenario } from "../load.ts";
import { parseBody, type Tables } from "../outcome.ts";
import type { Trial } from "../trial.ts";
import { createClient } from "./client.ts";
import { ANSWER_WITHIN_MS, type Testbed } from "./testbed.ts";

type Callback = Parameters<StandInTools["callBack"]>;

/** The interface between the SMTP stub and the scenario. */
export interface Mailbox {
  /**
   * False: STARTTLS works only for a client that sends it unasked. Many clients take up an offer by themselves,
   * and those that do not trust the run's certificate would then send no mail.
   */
  offersStartTls: boolean;
  /** True if the server refuses the mail that begins now. */
  shouldInjectFailure(): boolean;
  add(mail: ReceivedCall): void;
}

/** A provider sends a callback again after these waits, until it gets a status of 2xx. */
const RESEND_AFTER_MS = [2_000, 10_000, 60_000];
/** Limits chains of callbacks that each trigger another one. */
const MAX_CALLBACK_ROUNDS = 10;

export const suggestStub = (host: string, speaksHttp: boolean): string =>
  speaksHttp
    ? `Add to the scenario: services: { "${host}": () => Response.json({}) }.`
    : `If it is a mail server, add to the scenario: services: { "${host}": "smtp" }. Other protocols are not simulated.`;

/** The stubs for a scenario's external services. The testbed routes the service's outgoing connections here. */
export class Stubs {
  /** The calls that the stubs have processed. */
  readonly received: ReceivedCall[] = [];
  readonly services: NonNullable<Scenario["services"]>;
  /** True if the trial's error, early callback or repeated callback has happened. */
  hasFault = false;
  hasCallback = false;
  private readonly testbed: Testbed;
  private readonly mailHosts = new WeakMap<ReceivedCall, string>();
  private trial: Trial | undefined;
  private setupCallCount: number | undefined;
  /** The callbacks that wait for the answer of the request that caused them. */
  private waiting: (() => Promise<void>)[] = [];

  constructor({ services = {} }: Scenario, testbed: Testbed) {
    this.services = services;
    this.testbed = testbed;
  }

  /** Forgets all that has happened since the setup. */
  begin(trial: Trial): void {
    this.setupCallCount ??= this.received.length;
    this.received.length = this.setupCallCount;
    this.trial = trial;
    this.hasFault = false;
    this.hasCallback = false;
    this.waiting = [];
  }

  /** @param host a key of `services` */
  async answer(host: string, request: Request): Promise<Response> {
    if (this.shouldInjectFailure(host)) return Response.json({ error: "Service Unavailable" }, { status: 503 });
    const { url, method, headers } = request;
    const call = { url, method, headers: Object.fromEntries(headers), body: await request.clone().text() };
    const isRepeated = this.isRepeated(call, this.received.push(call) - 1);
    const callbacks: Callback[] = [];
    const callBack = (...callback: Callback) => void callbacks.push(callback);
    const response = await (this.services[host] as StandIn)(request, { callBack });
    if (!isRepeated) for (const callback of callbacks) await this.planCallback(callback);
    return response;
  }

  isMailHost(host: string): boolean {
    return typeof this.services[host] === "string";
  }

  openMailbox(host: string): Mailbox {
    return {
      offersStartTls: this.services[host] === "smtp-starttls",
      shouldInjectFailure: () => this.shouldInjectFailure(host),
      add: (mail) => {
        this.mailHosts.set(mail, host.split(":", 1)[0]!);
        this.received.push(mail);
      },
    };
  }

  private shouldInjectFailure(host: string): boolean {
    if (this.trial?.failingHost !== host || this.hasFault) return false;
    this.hasFault = true;
    return true;
  }

  private async planCallback([path, init]: Callback): Promise<void> {
    const { testbed } = this;
    const mode = this.trial?.mode;
    const send = () =>
      createClient(testbed.send, { method: "POST", signal: AbortSignal.timeout(ANSWER_WITHIN_MS) })(path, init)
        .then(async (response) => (await response.arrayBuffer()) && response.ok)
        .catch(() => false);
    const deliver = async (firstTry = send()) => {
      if (await firstTry) return;
      for (const ms of RESEND_AFTER_MS) {
        await testbed.backOff(ms);
        if (await send()) return;
      }
    };
    this.hasCallback = true;
    this.hasFault ||= mode === "early-callback" || mode === "double-callback";
    if (mode === "early-callback") {
      const firstTry = send();
      await testbed.waitForRival(firstTry);
      this.waiting.push(() => deliver(firstTry));
    } else this.waiting.push(...(mode === "double-callback" ? [deliver, deliver] : [deliver]));
  }

  /** Sends the callbacks that wait. */
  async callBack(): Promise<void> {
    const waiting = this.waiting.splice(0);
    if (this.trial?.mode === "double-callback") await Promise.all(waiting.map((deliver) => deliver()));
    else for (const deliver of waiting) await deliver();
  }

  /** Waits, sends the callbacks that background work has caused, and waits for their work, too. */
  async callBackAfter(wait: () => Promise<void>): Promise<void> {
    await wait();
    for (let round = 0; this.waiting.length > 0 && round < MAX_CALLBACK_ROUNDS; round++) {
      await this.callBack();
      await wait();
    }
  }

  /** True if an earlier call to the same host had its idempotency key. */
  private isRepeated({ url, headers }: ReceivedCall, index: number): boolean {
    const key = readIdempotencyKey(headers);
    const isSame = (other: ReceivedCall) =>
      readIdempotencyKey(other.headers) === key && new URL(other.url).host === new URL(url).host;
    return Boolean(key) && this.received.findIndex(isSame) < index;
  }

  /** The calls since the setup that may change something outside. */
  listCalls(): Tables {
    const tables: Tables = {};
    for (const [index, call] of this.received.entries()) {
      const { url, method, headers, body } = call;
      const { host, hostname, pathname, search } = new URL(url);
      const changesNothing = /^(GET|HEAD|OPTIONS)$/.test(method) || isTelemetry(pathname);
      if (changesNothing || index < this.setupCallCount! || this.isRepeated(call, index)) continue;
      const isMail = method === "MAIL";
      const name = isMail ? "mail" : `${method} ${host}${withoutIds(pathname)}`;
      const row = isMail
        ? { to: pathname, subject: headers.subject ?? "", body }
        : { path: pathname + search, body: parseBody(body, headers["content-type"]) };
      tables[name] ??= {
        source: "calls",
        rows: [],
        host: this.mailHosts.get(call) ?? hostname,
        hasIdempotencyKeys: true,
      };
      tables[name].hasIdempotencyKeys &&= Boolean(readIdempotencyKey(headers));
      tables[name].rows.push(row);
    }
    return tables;
  }
}
