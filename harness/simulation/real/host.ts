import { LIBRARY } from "../scene/definition.ts";
import { type LoaderHost, preload, prepareLoader } from "../scene/loader.ts";
import { withTransports } from "../scene/transports.ts";
import { refuseChangedModule } from "../virtual/files.ts";

/** In a real process, Node loads every package. */
export const realHost: LoaderHost = withTransports({
  isShared: (file) => /[/\\]node_modules[/\\]/.test(file),
  outside: (work) => work(),
  provided: { holdfast: LIBRARY },
  global: globalThis,
  willLoad: refuseChangedModule,
});

/** In virtual time a process starts at once. So a real one does the slow work before its start. @param files those of the virtual run */
export async function warmUp(files: readonly string[]): Promise<void> {
  await prepareLoader();
  preload(files);
  await (await fetch("data:,")).text();
}
