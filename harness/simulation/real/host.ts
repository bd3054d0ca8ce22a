import { LIBRARY } from "../scene/definition.ts";
import { type LoaderHost, preload, prepareLoader } from "../scene/loader.ts";
import { withTransports } from "../scene/transports.ts";
import { refuseChangedModule } from "../virtual/files.ts";

/** The module loader's settings for a real process, where everything in node_modules is left to Node's own loader. */
export const realHost: LoaderHost = withTransports({
  isShared: (file) => /[/\\]node_modules[/\\]/.test(file),
  outside: (work) => work(),
  provided: { holdfast: LIBRARY },
  global: globalThis,
  willLoad: refuseChangedModule,
});

/**
 * Preloads modules and `fetch`, so that a real program starts almost instantly, as it does in virtual time.
 * @param files the modules that the virtual run loaded
 */
export async function warmUp(files: readonly string[]): Promise<void> {
  await prepareLoader();
  preload(files);
  await (await fetch("data:,")).text();
}
