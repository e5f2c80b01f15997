import { printableField } from "#base";
import type { HttpRecord } from "#clients/browser";
import { exactText } from "./content.ts";

export type Content = Pick<HttpRecord, "key" | "value" | "headers">;

/** How the user has signed in. */
export type Login =
  { readonly kind: "password"; readonly user: string } | { readonly kind: "token" };

interface Destination {
  readonly origin: string;
  readonly topic: string;
  readonly partition: number | "all";
  readonly login?: Login | undefined;
}

const BASE64_CHUNK_BYTES = 8_192;

/**
 * Builds a curl command that appends the record. The request body is one line of JSON in a quoted here-document, which
 * avoids both shell expansion and the length limit on arguments. Characters that a terminal would interpret are written
 * as JSON escapes.
 */
export function curlOf(record: Content, { origin, topic, partition, login }: Destination): string {
  const body = JSON.stringify(jsonOf(record));
  const start = curlPost(`${origin}/v1/records?topic=${topic}&partition=${partition}`, login);
  return `${start} --data-binary @- <<'JSON'\n${printableField(body)}\nJSON\n`;
}

/**
 * Builds the start of a curl command that posts JSON. The caller appends the option for the request body. The command
 * omits the password or token, to keep it out of the clipboard.
 */
export function curlPost(url: string, login: Login | undefined): string {
  return [
    `curl '${url.replaceAll("'", "%27")}'`,
    ...(url.startsWith("https:") ? [`--cacert ca.pem ${identityOf(login)}`] : []),
    "-H 'content-type: application/json'",
  ].join(" \\\n  ");
}

function identityOf(login: Login | undefined): string {
  if (login === undefined) return "--cert client.pem --key client-key.pem";
  if (login.kind === "token") return '--oauth2-bearer "$PROGLOG_TOKEN"';
  return `--user '${printableField(login.user).replaceAll("'", "'\\''")}'`;
}

/** Converts a record to the JSON format that the HTTP API and `proglog log import` accept. */
export function jsonOf({ key, value, headers }: Content): object {
  return {
    ...(key === null ? {} : fieldOf("key", key)),
    ...fieldOf("value", value),
    ...(headers.length === 0
      ? {}
      : { headers: headers.map((each) => ({ key: each.key, ...fieldOf("value", each.value) })) }),
  };
}

function fieldOf(name: string, bytes: Uint8Array | null): Record<string, string | null> {
  if (bytes === null) return { [name]: null };
  const text = exactText(bytes);
  // Use base64 if the text needs many escapes, which could push a large record over the request size limit.
  const escapedChars = printableField(JSON.stringify(text ?? "")).length - (text?.length ?? 0);
  const isPlain =
    text !== undefined && escapedChars <= Math.max(BASE64_CHUNK_BYTES, bytes.length / 3);
  if (isPlain) return { [name]: text };
  let binary = "";
  for (let at = 0; at < bytes.length; at += BASE64_CHUNK_BYTES) {
    binary += String.fromCharCode(...bytes.subarray(at, at + BASE64_CHUNK_BYTES));
  }
  return { [`${name}_base64`]: btoa(binary) };
}
