/**
 * Identifies the client of a running call, at the three levels at which clients share a resource. Senders that lack a
 * level share one place at that level. Only the principal is verified, so the other names must never affect what other
 * principals get.
 */
export interface Sender {
  /** The principal; empty for anonymous clients. */
  readonly subject: string;
  readonly clientId?: string | undefined;
  readonly connection?: string | undefined;
}

/**
 * A user of a shared resource: the sender of a running call, or else just a name, such as the principal that owns a
 * stored row. A name counts as a principal with one connection.
 */
export type Sharer = Sender | string;

/** The server itself, a program in its process, or an anonymous client of which nothing is known. */
export const UNNAMED_SENDER: Sender = { subject: "" };

export const SENDER_LEVELS = 3;

/** The name at a level, from 0 for the principal to 2 for the connection. */
export function nameAt(sharer: Sharer, level: number): string {
  if (typeof sharer === "string") return level === 0 ? sharer : "";
  if (level === 0) return sharer.subject;
  return (level === 1 ? sharer.clientId : sharer.connection) ?? "";
}

export function principalOf(sharer: Sharer): string {
  return nameAt(sharer, 0);
}

/** Whether two users of one principal have the same client id and connection. */
export function isSameClient(one: Sharer, other: Sharer): boolean {
  return nameAt(one, 2) === nameAt(other, 2) && nameAt(one, 1) === nameAt(other, 1);
}

/** The same client id and connection, counted for `subject`. */
export function withPrincipal(sharer: Sharer, subject: string): Sender {
  return { subject, clientId: nameAt(sharer, 1), connection: nameAt(sharer, 2) };
}
