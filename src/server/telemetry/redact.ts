import { printableField, textPrefix } from "#base";
import type { Fields } from "#base";
import * as limits from "./limits.ts";

/** Names of fields that may contain secrets or clients' data. Compared in lower case. */
const SECRET =
  /(?:^|[._-])(?:value|values|key|payload|record|records|body|secret|password|passwd|token|credentials?|authorization|cookie|pem|private[._-]?key|gossip[._-]?key)$/;
const REDACTED = "[redacted]";

/** A private key in PEM, the credentials of an `Authorization` header, and a JWT, such as one sent as a user name. */
const SECRET_TEXT =
  /-----BEGIN[^-]*PRIVATE KEY-----[^]*?(?:-----END[^-]*-----|$)|\b(?:Bearer|Basic) +[\w+/=.~-]{8,}|\beyJ[\w-]{8,}\.[\w.-]*/gi;

/** Removes secrets and control characters from fields, and limits their length. */
export function redacted(fields: Fields): Record<string, string | number | boolean> {
  const clean: Record<string, string | number | boolean> = {};
  for (const [name, value] of Object.entries(fields)) {
    if (value === undefined) continue;
    // A numeric `records` field is a count, not record content, so it is not redacted.
    const isCount = typeof value === "number" && name.endsWith("records");
    if (!isCount && SECRET.test(name.toLowerCase())) clean[plainText(name)] = REDACTED;
    else clean[plainText(name)] = typeof value === "string" ? plainText(value) : value;
  }
  return clean;
}

/** Converts text to one line without secrets and control characters, with a limited length. */
export function plainText(text: string): string {
  const { logFieldCharsMax } = limits;
  const cut = text.length > logFieldCharsMax ? `${textPrefix(text, logFieldCharsMax)}…` : text;
  return printableField(cut.replace(SECRET_TEXT, REDACTED));
}
