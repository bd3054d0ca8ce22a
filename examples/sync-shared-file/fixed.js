import { FILE_URL, markAsUploaded, withUnsent } from "./bookmarks.js";

export async function sync() {
  const download = await fetch(FILE_URL);
  const merged = withUnsent(await download.json());
  // If the file has changed since the download, the store responds with 412, and the next sync tries again.
  const headers = { "if-match": download.headers.get("etag") };
  const upload = await fetch(FILE_URL, { method: "PUT", headers, body: JSON.stringify(merged) });
  if (upload.ok) markAsUploaded(merged);
}
