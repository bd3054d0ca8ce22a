export interface ScenarioRequestInit extends RequestInit {
  /** Is sent as the body, with the content type of JSON. */
  json?: unknown;
}

/**
 * A `fetch` that takes a path, and keeps its cookies. Its requests go to the processes in turn. It follows no redirect.
 */
export type ScenarioClient = (path: string, init?: ScenarioRequestInit) => Promise<Response>;

/** A request that an outside service has got. */
export interface ReceivedCall {
  url: string;
  method: string;
  headers: Record<string, string>;
  body: string;
}

export interface ScenarioTools {
  /**
   * Makes a client with cookies of its own.
   * @param defaults apply to each of its requests, such as a header with a token
   */
  client(defaults?: RequestInit): ScenarioClient;
  /** What the outside services have got so far. A mail has the method `MAIL`, and a `mailto:` URL. */
  received: readonly ReceivedCall[];
}

export interface StubTools {
  /**
   * Sends the service a request, as a provider sends a webhook. Its method is POST by default.
   * The search sends it before and after the stub's own answer, twice, and again after an error.
   */
  callBack(path: string, init?: ScenarioRequestInit): void;
}

/** Answers in the place of an outside service. */
export type Stub = (request: Request, tools: StubTools) => Response | Promise<Response>;

/** A stub with its provider's rules for idempotency keys. */
export interface StubOptions {
  answer: Stub;
  /**
   * Returns a call's idempotency key, or undefined if it has none. By default, a known provider's own key is read, and
   * otherwise the common headers.
   */
  idempotencyKey?(call: ReceivedCall): string | undefined;
  /** Whether a key that is reused with different parameters gets status 400, instead of the first response. */
  rejectsChangedParameters?: boolean;
}

/**
 * Declares how a provider recognizes a repeat. Without `answer`, it gets the default reply.
 * @example
 * { answer: "smtp", idempotencyKey: (mail) => mail.headers["x-entity-id"] }
 */
export interface ProviderOptions extends Omit<StubOptions, "answer"> {
  answer?: Stub | "smtp" | "smtp-starttls";
}

/**
 * Requests to a service that may overlap or fail. The service itself, with one request at a time, says what is right.
 */
export interface AppScenario<State = ScenarioTools> {
  /** Runs alone and without faults. The others get what it returns. Without it, they get the tools. */
  setup?(tools: ScenarioTools): State | Promise<State>;
  /** Each sends one request, and returns its response. */
  actions: Record<string, (state: State) => Promise<Response>>;
  /** Reads at the end. What it returns is compared: a response, data, or a list of them. */
  observe?(state: State): unknown;
  /** Stubs for outside services, by host. `"smtp"` takes mails, and `"smtp-starttls"` also offers STARTTLS. */
  services?: Record<string, "smtp" | "smtp-starttls" | Stub | ProviderOptions>;
  /** The actions whose second call must change nothing. */
  idempotent?: readonly string[];
  /** Tables, `table.column` or hosts that are not compared. */
  ignore?: readonly string[];
}

/**
 * An export of a file for `harness app --scenario FILE`.
 * @example
 * export default defineScenario({
 *   actions: { redeem: ({ client }) => client()("/coupons/ONCE", { method: "POST" }) },
 * });
 */
export function defineScenario<State = ScenarioTools>(scenario: AppScenario<State>): AppScenario<State> {
  return scenario;
}

/** The properties of a scenario. */
export const SERIALIZABLE = "serializable";
export const ATOMIC = "atomic";
/** A job that is delivered twice ends as one that is delivered once. */
export const IDEMPOTENT = "idempotent";
export const CLAIMED_ONCE = "claimed once";
/** The kind of finding in which an outage of all schedulers loses stored work. */
export const MISSED_TICKS = "missed ticks";
