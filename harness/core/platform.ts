import { UnavailableError } from "./errors.ts";

/** @throws UnavailableError on Windows, which has no signals to pause a process */
export function requirePosixSignals(): void {
  if (process.platform !== "win32") return;
  throw new UnavailableError(
    "This run pauses and kills processes with POSIX signals, which Windows does not support. Run it in WSL: `wsl --install`, then install Node and Holdfast there.",
    { code: "NEEDS_WSL" },
  );
}

/**
 * The environment for a Node process that opens no TLS connection. It starts sooner, because Node reads no extra
 * certificates.
 */
export const envWithoutTls = (): NodeJS.ProcessEnv => ({ ...process.env, NODE_EXTRA_CA_CERTS: "" });
