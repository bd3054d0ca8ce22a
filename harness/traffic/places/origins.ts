import { remembered } from "../../core/remembered.ts";
import { findPackage, findPlace, isHoldfastFile, toPath } from "./places.ts";

/** Deep enough to pass through a library and its client. */
const MAX_FRAMES = 40;

/** A call in the code as it runs, and the event in which it is made. Both are the same in each run of a schedule. */
export interface Stop {
  file: string;
  line: number;
  column: number;
  event: number;
}

/** Why some code runs. */
export interface Origin {
  /** The call in the user's code. */
  call: string | undefined;
  /** The user's line that has called the function of that call, which may be a mere wrapper. */
  caller: string | undefined;
  /** True: that call is on the stack. False: it has returned, and this is work that it started. */
  isDirect: boolean;
  /** True if the call is `new`. What an object does later is its own work. */
  isConstruction: boolean;
  /** Where a debugger sees the call being made. */
  stop: Stop | undefined;
  /** The place in the package that uses the client, or else in the client. */
  library: string | undefined;
  /** For a promise that is made with `new`: the innermost place. */
  maker: string | undefined;
}

interface Frame {
  place: string;
  position: Omit<Stop, "event">;
  /** Undefined if it is the user's. */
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

/** Makes origins of stacks. */
export class OriginReader {
  private readonly frames = new Map<string, Map<number, Frame> | undefined>();

  /** The origin of the running code. @param before that of the promise which it has waited for */
  read(event: number, before: Origin | undefined): Origin {
    const origin: Origin = {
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
        // V8 adds the functions that await this one. The call that began the work is nearer.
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

  /** Undefined if it belongs to Node or to Holdfast. */
  private frameAt(site: NodeJS.CallSite): Frame | undefined {
    const file = site.getFileName();
    if (!file) return undefined;
    if (!this.frames.has(file))
      this.frames.set(file, /^(file:|\/)/.test(file) && !isHoldfastFile(file) ? new Map() : undefined);
    const ofFile = this.frames.get(file);
    return (
      ofFile &&
      remembered(ofFile, site.getPosition(), () => {
        const position = { file: toPath(file), line: site.getLineNumber()!, column: site.getColumnNumber()! };
        const place = findPlace(position.file, position.line, position.column);
        return { place, position, package: findPackage(place) };
      })
    );
  }
}

/** The packages of one scope are one client. */
const isSameFamily = (one: Frame, other: Frame): boolean => one.package?.split("/")[0] === other.package?.split("/")[0];
