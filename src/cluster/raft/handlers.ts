/** Message handlers of a role. The type requires one for every message kind. */
import { ACCEPTED, type Core } from "./core.ts";
import { handlePreVoteRequest, handleVoteRequest } from "./election.ts";
import type { RejectionReason } from "./event.ts";
import type { Message, MessageKind, RequestPreVote, RequestVote } from "./message.ts";
import type { StepResult } from "./result.ts";

export type MessageOf<K extends MessageKind> = Extract<Message, { kind: K }>;

/** The handlers receive only messages that carry the current term or no term. */
export type Handlers<Role> = {
  readonly [K in MessageKind]: (core: Core, role: Role, message: MessageOf<K>) => StepResult;
};

/** Ignores a message that is valid but has no effect in this role. */
export function accepted(): StepResult {
  return ACCEPTED;
}

export function rejectedAs(
  reason: RejectionReason,
): (core: Core, role: unknown, message: Message) => StepResult {
  return (core, _role, message) => core.reject(message.kind, message.from, reason);
}

export function vote(core: Core, _role: unknown, message: RequestVote): StepResult {
  return handleVoteRequest(core, message);
}

export function preVote(core: Core, _role: unknown, message: RequestPreVote): StepResult {
  return handlePreVoteRequest(core, message);
}
