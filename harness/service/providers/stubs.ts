import type { ProviderOptions, ReceivedCall, StubTools } from "../../contracts/app-scenario.ts";
import { isTelemetryHost } from "../../core/host-names.ts";
import type { Tables } from "../data/outcome.ts";
import { createClient } from "../scenario/client.ts";
import type { LoadedScenario } from "../scenario/load.ts";
import { RESPONSE_TIMEOUT_MS, type Testbed } from "../scenario/testbed.ts";
import type { ScenarioTrial } from "../scenario/trial.ts";
import { formatRoute, isMail, isReadOnly, nameCall, readContent } from "./calls.ts";
import { ANY_MAIL_HOST, answerWithSuccess, isIncidental, refuse, refuseEntries } from "./default-stub.ts";
import {
  acceptsKeys,
  findIdempotencyKey,
  findImplicitKey,
  haveSameParameters,
  type IdempotencyKey,
  isReplayed,
  rejectKnownKey,
} from "./idempotency-keys.ts";
import { PROVIDERS } from "./providers.ts";

type WebhookArguments = Parameters<StubTools["callBack"]>;

/**
 * A call to a stub that carried an idempotency key. Duplicates and rejected calls are recorded, but do not count as
 * side effects.
 */
interface IdempotentCall {
  call: ReceivedCall;
  key: IdempotencyKey;
  state: "executed" | "duplicate" | "rejected";
  response: Promise<Response>;
}

/** Tells whether the caller still has its connection open. */
export type IsOpen = () => boolean;

/** The callbacks and settings through which the stub SMTP server hands received emails to the running test. */
export interface Mailbox {
  /**
   * Whether the stub advertises STARTTLS. If it does, many clients upgrade automatically, and those that distrust the
   * run's certificate then send no mail.
   */
  offersStartTls: boolean;
  /** Returns true if the stub should reject the incoming email, as an injected fault. */
  shouldInjectFailure(): boolean;
  /** Receives an email. A promise delays the reply, and can replace it with a fault. */
  add(mail: ReceivedCall, isOpen?: IsOpen): unknown;
}

/**
 * With a `lost reply`, the provider carries the call out, but the connection breaks. The other faults refuse the call
 * for now: with 503, with 429, with a success that lists a batch's entries as failed, or with 409 while an earlier call
 * with its key is running.
 */
export type ProviderFault = "lost reply" | "error" | "rate limit" | "failed entries" | "key in use";

/** A call or an email that changes something outside. */
export interface OutsideEffect {
  /** Such as `POST api.resend.com/emails` or `mail to ann@example.com`. */
  identity: string;
  call: ReceivedCall;
  /** How the provider would recognize a repeat of this call. */
  providerKey: IdempotencyKey | undefined;
  /** Whether the route is known to have idempotency keys, so that the worker can prevent a repeat. */
  acceptsKeys: boolean;
}

/** The SMTP servers that the default stub tells apart, because the table of providers knows them. */
const KNOWN_MAIL_HOSTS = PROVIDERS.flatMap(({ mailHosts = [] }) => mailHosts);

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
  /**
   * True while the user's tests run. Stubs then ignore idempotency keys, because unrelated tests often reuse the same
   * key.
   */
  isRecordingTests = false;
  /**
   * If set, receives each effect before its reply. The listener then keeps track of keys, which lets it do so across
   * restored snapshots, and may reject the call.
   */
  onEffect: ((effect: OutsideEffect) => Promise<ProviderFault | Response | undefined>) | undefined;
  /** If set, each call gets its reply only when this has resolved. An effect has been carried out by then. */
  holdReply: ((call: ReceivedCall, isOpen: IsOpen) => Promise<void>) | undefined;
  /** If set, the next call to this route gets this body in place of its reply. */
  replacedReply: { route: string; body: string } | undefined;
  /** A sentence for each call whose provider rejects the form of its idempotency key. */
  readonly invalidKeys: string[] = [];
  /** The entries of the scenario's `ignore` that have matched a host or a route. */
  readonly usedIgnoreEntries = new Set<string>();
  private readonly ignored: readonly string[];
  private readonly assume: NonNullable<LoadedScenario["assume"]>;
  /** Whether hosts without a stub of their own get the default one. */
  readonly hasDefaults: boolean;
  private readonly keyedCalls = new WeakMap<ReceivedCall, IdempotentCall>();
  private readonly callsWithKeyRule = new WeakSet<ReceivedCall>();
  /** Undefined if the stubs cannot send webhooks. */
  private readonly testbed: Testbed | undefined;
  private readonly mailHosts = new WeakMap<ReceivedCall, string>();
  private trial: ScenarioTrial | undefined;
  private setupCallCount: number | undefined;
  /** The webhooks that stubs will send once the service has answered the request that caused them. */
  private waiting: (() => Promise<void>)[] = [];

  constructor({ services = {}, ignore = [], hasDefaultStubs = false, assume = {} }: LoadedScenario, testbed?: Testbed) {
    this.ignored = ignore;
    this.assume = assume;
    this.hasDefaults = hasDefaultStubs;
    this.services = services;
    this.testbed = testbed;
  }

  /** Stubs with the same replies, but with their own record, and without faults, idempotency keys or webhooks. */
  makeUnobservedCopy(): Stubs {
    const copy = new Stubs({ actions: {}, services: this.services, hasDefaultStubs: this.hasDefaults });
    copy.isRecordingTests = true;
    return copy;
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
  async answer(host: string, request: Request, isOpen: IsOpen = () => true): Promise<Response> {
    if (this.shouldInjectFailure(host)) return serviceUnavailable();
    const { url, method, headers } = request;
    const call = { url, method, headers: Object.fromEntries(headers), body: await request.clone().text() };
    const { answer, ...stub } = this.findStub(host);
    const callbacks: WebhookArguments[] = [];
    const execute = async () =>
      typeof answer === "function"
        ? await answer(request, { callBack: (...callback) => void callbacks.push(callback) })
        : answerWithSuccess(call);
    const key = this.findKey(call, new URL(url).hostname, stub);
    if (key?.defect) {
      this.invalidKeys.push(`${formatRoute(call)} gets status 400, because ${key.defect}.`);
      return Response.json({ error: { message: key.defect }, message: key.defect }, { status: 400 });
    }
    if (this.onEffect && this.isEffect(call)) {
      const fault = await this.onEffect(this.toEffect(call, key));
      if (fault === "error" || fault === "rate limit") return refuse(call, fault === "error" ? 503 : 429);
      if (fault === "failed entries") return refuseEntries(call)!;
      if (fault === "key in use") return key!.rejectConcurrent!();
      await this.holdReply?.(call, isOpen);
      if (fault instanceof Response) return fault;
      const response = await execute();
      if (fault) throw new Error("The reply is lost.");
      return response;
    }
    this.received.push(call);
    if (this.replacedReply?.route === formatRoute(call)) {
      const { body } = this.replacedReply;
      this.replacedReply = undefined;
      return new Response(body, { headers: { "content-type": "application/json" } });
    }
    if (this.holdReply) await this.holdReply(call, isOpen);
    const response = await (key ? this.executeOnce(call, key, execute) : execute());
    for (const callback of callbacks) await this.planCallback(callback);
    return response;
  }

  private findStub(host: string): ProviderOptions {
    const service = this.services[host] ?? {};
    return typeof service === "object" ? service : { answer: service };
  }

  private toEffect(call: ReceivedCall, providerKey: IdempotencyKey | undefined): OutsideEffect {
    return { identity: nameCall(call), call, providerKey, acceptsKeys: this.callsWithKeyRule.has(call) };
  }

  private findKey(call: ReceivedCall, hostname: string, stub: ProviderOptions): IdempotencyKey | undefined {
    if (this.isRecordingTests) return undefined;
    if (!isReadOnly(call) && acceptsKeys(call, hostname, stub)) this.callsWithKeyRule.add(call);
    const key = findIdempotencyKey(call, hostname, stub);
    if (!this.hasDefaults) return key;
    // A reused key fails a job. An unknown host may scope its keys to an endpoint, so a key on two of them must not.
    return key?.assumedHost ? { ...key, id: `${formatRoute(call)} ${key.id}` } : (key ?? findImplicitKey(call));
  }

  /**
   * Executes only the first call with a given idempotency key. Later calls wait for that call, and then get its
   * response or are rejected.
   */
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
      if (first && saved && !key.overwrites && (await isReplayed(key, saved))) {
        if (key.rejectChange && !haveSameParameters(first.call, call)) own.state = "rejected";
        return rejectKnownKey(key, call, first.call) ?? saved.clone();
      }
      // Count a failed or overwritten call and its successor as one effect.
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

  private listDuplicates(): IdempotentCall[] {
    return this.received
      .flatMap((call) => this.keyedCalls.get(call) ?? [])
      .filter(({ state }) => state === "duplicate");
  }

  /**
   * The hosts that deduplicated a call by its header, although neither their stubs nor the table of providers say that
   * they do.
   */
  listAssumedIdempotent(): string[] {
    return [...new Set(this.listDuplicates().flatMap(({ key }) => key.assumedHost ?? []))];
  }

  /** The endpoints that have dropped a call, because they knew its key. */
  listDeduplicatedCalls(): string[] {
    return this.listDuplicates().flatMap(({ call, key }) => (key.overwrites ? [] : formatRoute(call)));
  }

  /** The hosts that get a route of their own. */
  listHosts(): string[] {
    const own = Object.keys(this.services);
    const isOwn = (host: string) => own.some((place) => place.split(":", 1)[0] === host);
    return [...own, ...(this.hasDefaults ? KNOWN_MAIL_HOSTS.filter((host) => !isOwn(host)) : [])];
  }

  isMailHost(host: string): boolean {
    if (host in this.services) return typeof this.findStub(host).answer === "string";
    return host === ANY_MAIL_HOST || KNOWN_MAIL_HOSTS.includes(host);
  }

  openMailbox(host: string): Mailbox {
    const stub = this.findStub(host);
    const hostname = host.split(":", 1)[0]!;
    return {
      offersStartTls: stub.answer === "smtp-starttls",
      shouldInjectFailure: () => this.shouldInjectFailure(host),
      add: (mail, isOpen = () => true) => {
        this.mailHosts.set(mail, host in this.services ? hostname : "mail");
        this.received.push(mail);
        const key = this.findKey(mail, hostname, stub);
        if (this.onEffect && this.isEffect(mail))
          return this.onEffect(this.toEffect(mail, key)).then(
            async (fault) => fault ?? (await this.holdReply?.(mail, isOpen)),
          );
        if (key) void this.executeOnce(mail, key, async () => new Response());
        return undefined;
      },
    };
  }

  /** Whether the scenario's `ignore` lists this host or route. */
  isIgnored(name: string): boolean {
    if (!this.ignored.includes(name)) return false;
    this.usedIgnoreEntries.add(name);
    return true;
  }

  /** Whether the user has said what a call is: an effect, a read, or something to ignore. */
  isDeclared(call: ReceivedCall): boolean {
    const [{ host, hostname }, route] = [new URL(call.url), formatRoute(call)];
    const isIgnored = [host, hostname, route].some((name) => this.isIgnored(name));
    return isIgnored || this.assume[`effect=${route}`] === true || this.assume[`read=${route}`] === true;
  }

  isEffect(call: ReceivedCall): boolean {
    const { host, hostname, pathname } = new URL(call.url);
    if (this.assume[`effect=${formatRoute(call)}`]) return true;
    if (isReadOnly(call) || isTelemetryHost(pathname)) return false;
    const names = isMail(call) ? ["mail"] : [host, hostname, formatRoute(call)];
    return !this.hasDefaults || !(isIncidental(call) || names.some((name) => this.isIgnored(name)));
  }

  private shouldInjectFailure(host: string): boolean {
    if (this.trial?.failingHost !== host || this.hasFault) return false;
    this.hasFault = true;
    return true;
  }

  private async planCallback([path, init]: WebhookArguments): Promise<void> {
    const { testbed } = this;
    if (!testbed) return;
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

  /**
   * Waits for background work, sends the stub callbacks (webhooks) that it triggered, and repeats until none are left.
   */
  async callBackAfter(wait: () => Promise<void>): Promise<void> {
    await wait();
    for (let round = 0; this.waiting.length > 0 && round < MAX_WEBHOOK_CHAIN_LENGTH; round++) {
      await this.callBack();
      await wait();
    }
  }

  /**
   * Lists the service's calls to stubs, grouped by endpoint. Reads, telemetry, setup calls and calls deduplicated by an
   * idempotency key are omitted.
   */
  listCalls(): Tables {
    const tables: Tables = {};
    for (const [index, call] of this.received.entries()) {
      const keyed = this.keyedCalls.get(call);
      // A job that gets a key rejected has failed, although the call had no effect.
      const counts = !keyed || keyed.state === "executed" || (keyed.state === "rejected" && this.hasDefaults);
      if (!this.isEffect(call) || index < this.setupCallCount! || !counts) continue;
      const name = formatRoute(call);
      tables[name] ??= {
        source: "calls",
        rows: [],
        host: this.mailHosts.get(call) ?? new URL(call.url).hostname,
        idempotencyKeys: [],
        acceptsKeys: this.callsWithKeyRule.has(call),
      };
      const key = keyed?.state === "executed" ? keyed.key.value : undefined;
      if (key === undefined) tables[name].idempotencyKeys = undefined;
      else tables[name].idempotencyKeys?.push(key);
      tables[name].rows.push(readContent(call));
    }
    return tables;
  }
}
