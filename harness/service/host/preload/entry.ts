// Preloaded into each Node process of the tested service, to route external calls to stubs and to record the source
// line of each database command.
import { ChildProcess } from "node:child_process";
import { basename } from "node:path";
import { recordSourceLines } from "./note-places.ts";
import { reportOwnTimers } from "./own-timers.ts";
import { watchQueueTimers } from "./queue-timers.ts";
import { redirectHosts } from "./redirect-hosts.ts";
import { type PreloadSettings, SETTINGS_VARIABLE } from "./settings.ts";

const {
  redirects = [],
  defaults,
  placesPort,
  mayPollQueue,
  timersFile,
}: Partial<PreloadSettings> = JSON.parse(process.env[SETTINGS_VARIABLE] ?? "{}");
if (redirects.length > 0 || defaults) redirectHosts(redirects, defaults);
if (defaults) replaceSendmail(defaults.sendmail);
if (placesPort !== undefined) recordSourceLines(placesPort, mayPollQueue ? watchQueueTimers() : undefined);
// A stack trace for each timer is affordable only in the wait on a fast clock.
if (timersFile && process.env.FAKETIME?.includes(" x")) reportOwnTimers(timersFile);

/** Covers a `sendmail` that is started by its path, as Nodemailer's option `path` does. */
function replaceSendmail(replacement: string): void {
  const spawn = Reflect.get(ChildProcess.prototype, "spawn");
  Reflect.set(ChildProcess.prototype, "spawn", function (this: ChildProcess, options: { file: string }) {
    return spawn.call(this, basename(options.file) === "sendmail" ? { ...options, file: replacement } : options);
  });
}
