// Finds and measures the data of an application's replica or server, without a member for that in its definition.

import { tryOr } from "../../core/try-or.ts";
import { listWrittenValues } from "../replicas/copy.ts";
import type { Device } from "../replicas/device.ts";
import type { DeviceCluster } from "../replicas/devices.ts";
import { andThen } from "../replicas/transfers.ts";
import { countBytes } from "./bytes.ts";
import type { CountedData } from "./measured-replicas.ts";

/** Returns undefined if the data is out of reach, as in a closure. */
export async function measureDevice(devices: DeviceCluster, device: Device): Promise<CountedData | undefined> {
  const { definition, transfer } = devices.application;
  const { app, process } = device;
  const call = async (member: string, counted: string, read: () => unknown): Promise<CountedData> => ({
    bytes: (await devices.callAndWait(device, member, () => andThen(read(), countBytes))) as number,
    counted,
  });
  if (transfer?.library)
    return await call(transfer.member, transfer.library.savedAs, () => transfer.library!.save(app));
  const saver = devices.replicas.includes(device) ? "save" : "saveServer";
  // With `environment`, a device may have a default `save` that returns nothing.
  const saved = definition[saver] && (await call(saver, `the result of ${saver}()`, () => definition[saver]!(app)));
  const { view } = devices.replicas[0]!;
  const stored = process.runtime?.disk.readData() ?? [];
  if (stored.length > 0 && holdsView(stored, view)) return { bytes: countBytes(stored), counted: "its storage" };
  if (saved && saved.bytes > EMPTY_BYTES) return saved;
  if (transfer) return await call("state", "the result of state()", () => definition.state!(app));
  const counted = `the object from ${saver === "save" ? "create" : "server"}()`;
  return holdsView(app, view) ? { bytes: countBytes(app), counted } : undefined;
}

/** The size of `{}`. */
const EMPTY_BYTES = 2;

/** Whether `data` is plain data with the values that the view shows. If not, the real data is somewhere else. */
function holdsView(data: unknown, view: unknown): boolean {
  const shown = listWrittenValues(view);
  // `countBytes` throws on a circular reference.
  const held = new Set(tryOr(() => (countBytes(data) > 0 ? listWrittenValues(data) : []), []));
  return shown.length > 0 && shown.every((value) => held.has(value));
}
