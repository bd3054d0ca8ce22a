import { FILE_URL, markAsUploaded, withUnsent } from "./bookmarks.js";

export async function sync() {
  const download = await fetch(FILE_URL);
  const merged = withUnsent(await download.json());
  // Bug: this overwrites what another device has uploaded since the download.
  const upload = await fetch(FILE_URL, { method: "PUT", body: JSON.stringify(merged) });
  if (upload.ok) markAsUploaded(merged);
}
