/** The three levels at which clients share a resource. Senders that lack a level share one place at that level. */
export interface Sender {
  /** The principal; empty for anonymous clients. */
  readonly subject: string;
  readonly clientId?: string | undefined;
  readonly connection?: string | undefined;
}

export const SENDER_LEVELS = 3;

/** The sender's name at a level, from 0 for the principal to 2 for the connection. */
export function nameAt(sender: Sender, level: number): string {
  if (level === 0) return sender.subject;
  return (level === 1 ? sender.clientId : sender.connection) ?? "";
}
