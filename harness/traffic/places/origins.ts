import { getOrCompute } from "../../core/remembered.ts";
import { toFilePath } from "../../core/stack-trace.ts";
import { findPackageOfFile, isHoldfastFile, mapToOriginalSourceLocation } from "./places.ts";

/** The stack depth to capture: enough to reach user code through a library and its database client. */
const MAX_FRAMES = 40;

/**
 * A debugger breakpoint: a position in the executed code, and the event in which it is reached. Both are deterministic
 * for a schedule.
 */
export interface Breakpoint {
  file: string;
  line: number;
  column: number;
  event: number;
}

/** The call site that triggered the running code, directly or asynchronously. */
export interface CallOrigin {
  /** The `file:line` of the call in the user's code. */
  call: string | undefined;
  /** The next user frame above `call`, which is useful if `call` is inside a wrapper function. */
  caller: string | undefined;
  /** True if the user's call is still on the stack. False for asynchronous work that it started. */
  isDirect: boolean;
  /** True for a constructor call. The object's later background work is not attributed to that call. */
  isConstruction: boolean;
  /** The breakpoint at which a debugger can observe the call. */
  stop: Breakpoint | undefined;
  /** The fallback source location: in the library that calls the database client, or else in the client itself. */
  library: string | undefined;
  /** For `new Promise`: the source location that created the promise. */
  maker: string | undefined;
}

interface Frame {
  place: string;
  position: Omit<Breakpoint, "event">;
  /** The frame's npm package. Undefined for the user's own code. */
  package: string | undefined;
}

function takeCallSites(): NodeJS.CallSite[] {
  const { stackTraceLimit, prepareStackTrace } = Error;
  Error.stackTraceLimit = MAX_FRAMES;
  Error.prepareStackTrace = (_, sites) => sites;
  const holder = { stack: [] as NodeJS.CallSite[] };
  Error.captureStackTrace(holder);
  const sites = holder.stack;
  Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  return sites;
}

/** Maps a position in executed code to its original `file:line`, if it has one. */
type LocateCode = (file: string, line: number, column: number) => string | undefined;

/** Derives call sites from stack traces, and caches the resolved frames. */
export class CallOriginReader {
  private readonly frames = new Map<string, Map<number, Frame | undefined> | undefined>();
  private readonly locate: LocateCode;

  constructor(locate: LocateCode = mapToOriginalSourceLocation) {
    this.locate = locate;
  }

  /**
   * Finds the call site of the running code.
   * @param before the call site of the promise whose continuation is running
   */
  read(event: number, before: CallOrigin | undefined): CallOrigin {
    const origin: CallOrigin = {
      call: undefined,
      caller: undefined,
      isDirect: false,
      isConstruction: false,
      stop: undefined,
      library: undefined,
      maker: undefined,
    };
    let client: Frame | undefined;
    let [isNew, isInConstructor] = [false, false];
    const sites = takeCallSites();
    for (const [index, site] of sites.entries()) {
      const frame = this.frameAt(site);
      if (!frame) {
        isNew ||= !client && site.isConstructor() && site.getFunctionName() === "Promise";
        continue;
      }
      if (isNew && !client) origin.maker = frame.place;
      const isOutside = frame.package === undefined || (!isSameFamily(frame, client ?? frame) && !origin.library);
      if (!site.isAsync() && (isOutside || !client)) origin.stop = { event, ...frame.position };
      if (frame.package === undefined) {
        // V8's async frames only show who awaits this code. Prefer the call that started the work.
        if (site.isAsync() && before?.call && !before.isConstruction) break;
        const outer = sites.slice(index + 1).map((one) => this.frameAt(one));
        origin.caller = outer.find((one) => one && !one.package && one.place !== frame.place)?.place;
        return Object.assign(origin, { call: frame.place, isDirect: !site.isAsync(), isConstruction: isInConstructor });
      }
      client ??= frame;
      if (!isSameFamily(frame, client)) origin.library ??= frame.place;
      isInConstructor = site.isConstructor();
    }
    origin.library ??= before?.library ?? client?.place;
    return before?.call && !before.isConstruction
      ? Object.assign(origin, { call: before.call, caller: before.caller, stop: before.stop })
      : origin;
  }

  /** Resolves a V8 call site to a source location. Undefined for frames in Node or Holdfast. */
  private frameAt(site: NodeJS.CallSite): Frame | undefined {
    const file = site.getFileName();
    if (!file) return undefined;
    if (!this.frames.has(file))
      this.frames.set(file, /^(file:|\/)/.test(file) && !isHoldfastFile(file) ? new Map() : undefined);
    const ofFile = this.frames.get(file);
    return (
      ofFile &&
      getOrCompute(ofFile, site.getPosition(), () => {
        const position = { file: toFilePath(file), line: site.getLineNumber()!, column: site.getColumnNumber()! };
        const place = this.locate(position.file, position.line, position.column);
        return place === undefined ? undefined : { place, position, package: findPackageOfFile(place) };
      })
    );
  }
}

/** Whether two frames belong to the same client library. Packages in one npm scope count as one library. */
const isSameFamily = (one: Frame, other: Frame): boolean => one.package?.split("/")[0] === other.package?.split("/")[0];
