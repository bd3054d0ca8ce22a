import { gunzipSync, gzipSync } from "node:zlib";
import { messageOf, UsageError } from "../core/errors.ts";
import { redactSecretsIn } from "../core/secrets.ts";
import { parseResult, type Result } from "./result-schema.ts";

// An HTML report embeds the result of each run, so that `harness compare` needs no other file.

/**
 * Embeds a result in an HTML element as gzipped, base64-encoded JSON. Secrets are redacted first, because compression
 * would hide them from later redaction.
 */
export function embedResultInHtml(result: Result): string {
  return `<template data-result="${gzipSync(JSON.stringify(redactSecretsIn(result))).toString("base64")}"></template>`;
}

export const isHtmlDocument = (text: string): boolean => /^\s*<(!doctype|html|!--)/i.test(text);

/** The results in a page, in the order of its reports. A page may have none. @throws UsageError if one is damaged */
export function readEmbeddedResults(page: string, file: string): Result[] {
  return [...page.matchAll(/<template data-result="([^"]*)"/g)].map(([, packed = ""]) =>
    parseResult(unpack(packed, file), file),
  );
}

function unpack(packed: string, file: string): string {
  try {
    return gunzipSync(Buffer.from(packed, "base64")).toString();
  } catch (error) {
    throw new UsageError(`The result in ${file} is damaged: ${messageOf(error)}. Name the result.json of its run.`, {
      code: "NO_RESULT",
      cause: error,
    });
  }
}
