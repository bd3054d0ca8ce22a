import type { ReceivedCall, StandIn, StandInTools, StubOptions } from "../../contracts/app-scenario.ts";
import { isTelemetryHost } from "../../core/host-names.ts";
import { parseBody, type Tables } from "../data/outcome.ts";
import { createClient } from "../scenario/client.ts";
import type { LoadedScenario } from "../scenario/load.ts";
import { RESPONSE_TIMEOUT_MS, type Testbed } from "../scenario/testbed.ts";
import type { ScenarioTrial } from "../scenario/trial.ts";
import { ANY_MAIL_HOST, ANY_WEB_HOST, answerWithSuccess, isIncidental } from "./default-stub.ts";
import {
  findIdempotencyKey,
  findImplicitKey,
  formatRoute,
  haveSameParameters,
  type IdempotencyKey,
  isReadOnly,
  rejectReusedKey,
} from "./idempotency-keys.ts";

type WebhookArguments = Parameters<StandInTools["callBack"]>;

/** A call to a stub that carried an idempotency key. Duplicates and rejected calls are recorded, but do not count as side effects. */
interface IdempotentCall {
  call: ReceivedCall;
  key: IdempotencyKey;
  state: "executed" | "duplicate" | "rejected";
  response: Promise<Response>;
}

/** The callbacks and settings through which the stub SMTP server hands received emails to the running test. */
export interface Mailbox {
  /** Whether the stub advertises STARTTLS. If it does, many clients upgrade automatically, and those that distrust the run's certificate then send no mail. */
  offersStartTls: boolean;
  /** Returns true if the stub should reject the incoming email, as an injected fault. */
  shouldInjectFailure(): boolean;
  /** Receives an email. A promise delays the reply, and can replace it with a fault. */
  add(mail: ReceivedCall): unknown;
}

/** `error`: the provider refuses the call for now. `lost reply`: it carries the call out, but the connection breaks. */
export type ProviderFault = "error" | "lost reply";

/** A call or an email that changes something outside. */
export interface OutsideEffect {
  /** Such as `POST api.resend.com/emails` or `mail to ann@example.com`. */
  identity: string;
  key?: string | undefined;
}

export const nameCall = (call: ReceivedCall): string =>
  call.method === "MAIL" ? `mail to ${new URL(call.url).pathname}` : formatRoute(call);

const serviceUnavailable = (): Response => Response.json({ error: "Service Unavailable" }, { status: 503 });

/** The delays after which a stub resends a callback (webhook) until it gets a 2xx status, as real providers do. */
const WEBHOOK_RETRY_DELAYS_MS = [2_000, 10_000, 60_000];
/** The maximum length of a chain in which each stub callback (webhook) makes the service trigger another. */
const MAX_WEBHOOK_CHAIN_LENGTH = 10;

export const suggestStub = (host: string, speaksHttp: boolean): string =>
  speaksHttp
    ? `Add to the scenario: services: { "${host}": () => Response.json({}) }.`
    : `If it is a mail server, add to the scenario: services: { "${host}": "smtp" }. Other protocols are not simulated.`;

/** The stubs for a scenario's external services. The testbed routes the service's outgoing connections here. */
export class Stubs {
  readonly received: ReceivedCall[] = [];
  readonly services: NonNullable<LoadedScenario["services"]>;
  /** True once a stub has injected this run's fault: an error response, or a webhook that is sent early or twice. */
  hasFault = false;
  hasCallback = false;
  /** True while the user's tests run. Stubs then ignore idempotency keys, because unrelated tests often reuse the same key. */
  isRecordingTests = false;
  /** If set, receives each effect before its reply. The listener then deduplicates by key, which lets it do so across restored snapshots. */
  onEffect: ((effect: OutsideEffect) => Promise<ProviderFault | undefined>) | undefined;
  private readonly ignored: readonly string[];
  /** Whether hosts without a stub of their own get the default one. */
  readonly hasDefaults: boolean;
  private readonly keyedCalls = new WeakMap<ReceivedCall, IdempotentCall>();
  private readonly testbed: Testbed;
  private readonly mailHosts = new WeakMap<ReceivedCall, string>();
  private trial: ScenarioTrial | undefined;
  private setupCallCount: number | undefined;
  /** The webhooks that stubs will send once the service has answered the request that caused them. */
  private waiting: (() => Promise<void>)[] = [];

  constructor({ services = {}, ignore = [], hasDefaultStubs = false }: LoadedScenario, testbed: Testbed) {
    this.ignored = ignore;
    this.hasDefaults = hasDefaultStubs;
    this.services = services;
    this.testbed = testbed;
  }

  /** Resets the stubs to their state after the scenario's setup. */
  begin(trial: ScenarioTrial): void {
    this.setupCallCount ??= this.received.length;
    this.received.length = this.setupCallCount;
    this.trial = trial;
    this.isRecordingTests = false;
    this.hasFault = false;
    this.hasCallback = false;
    this.waiting = [];
  }

  /** Answers a request that the service sent to the stubbed external `host`, and records the call. */
  async answer(host: string, request: Request): Promise<Response> {
    if (this.shouldInjectFailure(host)) return serviceUnavailable();
    const { url, method, headers } = request;
    const call = { url, method, headers: Object.fromEntries(headers), body: await request.clone().text() };
    const service = host === ANY_WEB_HOST ? answerWithSuccess : (this.services[host] as StandIn | StubOptions);
    const stub = typeof service === "function" ? { answer: service } : service;
    const callbacks: WebhookArguments[] = [];
    const execute = async () =>
      await stub.answer(request, { callBack: (...callback) => void callbacks.push(callback) });
    const implicitKey = host === ANY_WEB_HOST ? findImplicitKey(call) : undefined;
    const key = this.isRecordingTests ? undefined : (findIdempotencyKey(call, stub) ?? implicitKey);
    if (this.onEffect && this.isEffect(call)) {
      const fault = await this.onEffect({ identity: nameCall(call), key: key?.id });
      if (fault === "error") return serviceUnavailable();
      const response = await execute();
      if (fault) throw new Error("The reply is lost.");
      return response;
    }
    this.received.push(call);
    const response = await (key ? this.executeOnce(call, key, execute) : execute());
    for (const callback of callbacks) await this.planCallback(callback);
    return response;
  }

  /** Executes only the first call with a given idempotency key. Later calls wait for that call, and then get its response or are rejected. */
  private async executeOnce(
    call: ReceivedCall,
    key: IdempotencyKey,
    execute: () => Promise<Response>,
  ): Promise<Response> {
    const earlier = this.received
      .map((other) => this.keyedCalls.get(other))
      .filter((other) => other?.key.id === key.id);
    const respond = async (): Promise<Response> => {
      await earlier.at(-1)?.response;
      const first = earlier.find((other) => other?.state === "executed");
      const saved = await first?.response;
      if (first && saved && (await key.replays(saved))) {
        if (!key.rejectsChangedParameters || haveSameParameters(first.call, call)) return saved.clone();
        own.state = "rejected";
        return rejectReusedKey();
      }
      // Count a failed call and its retry with the same idempotency key as one effect.
      if (first) first.state = "duplicate";
      own.state = "executed";
      return await execute();
    };
    const own: IdempotentCall = { call, key, state: "duplicate", response: respond() };
    this.keyedCalls.set(call, own);
    return (await own.response).clone();
  }

  /** The endpoints that have rejected a reused idempotency key. */
  listReusedKeys(): string[] {
    return [
      ...new Set(this.received.filter((call) => this.keyedCalls.get(call)?.state === "rejected").map(formatRoute)),
    ];
  }

  /** The hosts that deduplicated a call by its header, although their stubs do not declare that the provider does so. */
  listAssumedIdempotent(): string[] {
    const hosts = this.received.flatMap((call) => {
      const keyed = this.keyedCalls.get(call);
      return keyed?.state === "duplicate" && !keyed.key.isDeclared ? new URL(call.url).host : [];
    });
    return [...new Set(hosts)];
  }

  isMailHost(host: string): boolean {
    return host === ANY_MAIL_HOST || typeof this.services[host] === "string";
  }

  openMailbox(host: string): Mailbox {
    return {
      offersStartTls: this.services[host] === "smtp-starttls",
      shouldInjectFailure: () => this.shouldInjectFailure(host),
      add: (mail) => {
        this.mailHosts.set(mail, host === ANY_MAIL_HOST ? "mail" : host.split(":", 1)[0]!);
        this.received.push(mail);
        return this.isEffect(mail) ? this.onEffect?.({ identity: nameCall(mail) }) : undefined;
      },
    };
  }

  /** Whether the scenario's `ignore` lists this host or route. */
  isIgnored(name: string): boolean {
    return this.ignored.includes(name);
  }

  isEffect(call: ReceivedCall): boolean {
    const { host, hostname, pathname } = new URL(call.url);
    if (isReadOnly(call) || isTelemetryHost(pathname)) return false;
    const names = call.method === "MAIL" ? ["mail"] : [host, hostname, formatRoute(call)];
    return !this.hasDefaults || !(isIncidental(call) || names.some((name) => this.isIgnored(name)));
  }

  private shouldInjectFailure(host: string): boolean {
    if (this.trial?.failingHost !== host || this.hasFault) return false;
    this.hasFault = true;
    return true;
  }

  private async planCallback([path, init]: WebhookArguments): Promise<void> {
    const { testbed } = this;
    const mode = this.trial?.mode;
    const send = () =>
      createClient(testbed.send, { method: "POST", signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS) })(path, init)
        .then(async (response) => (await response.arrayBuffer()) && response.ok)
        .catch(() => false);
    const deliver = async (firstTry = send()) => {
      if (await firstTry) return;
      for (const ms of WEBHOOK_RETRY_DELAYS_MS) {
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

  /** Sends the webhooks that the stubs have queued to the service. */
  async callBack(): Promise<void> {
    const waiting = this.waiting.splice(0);
    if (this.trial?.mode === "double-callback") await Promise.all(waiting.map((deliver) => deliver()));
    else for (const deliver of waiting) await deliver();
  }

  /** Waits for background work, sends the stub callbacks (webhooks) that it triggered, and repeats until none are left. */
  async callBackAfter(wait: () => Promise<void>): Promise<void> {
    await wait();
    for (let round = 0; this.waiting.length > 0 && round < MAX_WEBHOOK_CHAIN_LENGTH; round++) {
      await this.callBack();
      await wait();
    }
  }

  /** Lists the service's calls to stubs, grouped by endpoint. Reads, telemetry, setup calls and calls deduplicated by an idempotency key are omitted. */
  listCalls(): Tables {
    const tables: Tables = {};
    for (const [index, call] of this.received.entries()) {
      const { url, method, headers, body } = call;
      const { hostname, pathname, search } = new URL(url);
      const keyed = this.keyedCalls.get(call);
      if (!this.isEffect(call) || index < this.setupCallCount! || (keyed && keyed.state !== "executed")) continue;
      const isMail = method === "MAIL";
      const name = isMail ? "mail" : formatRoute(call);
      const row = isMail
        ? { to: pathname, subject: headers.subject ?? "", body }
        : { path: pathname + search, body: parseBody(body, headers["content-type"]) };
      tables[name] ??= {
        source: "calls",
        rows: [],
        host: this.mailHosts.get(call) ?? hostname,
        hasIdempotencyKeys: true,
      };
      tables[name].hasIdempotencyKeys &&= keyed !== undefined;
      tables[name].rows.push(row);
    }
    return tables;
  }
}
