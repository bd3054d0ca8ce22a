import { execa } from "execa";

/** Builds the CLI once before the end-to-end tests, which run the build. A build of the same sources is reused. */
export async function setup(): Promise<void> {
  if (process.env.HOLDFAST_SKIP_BUILD === "1") return;
  await execa("node", ["build.mjs", "--prepare"], { stdio: ["ignore", "ignore", "inherit"] });
}
