import { parseBoundedJson, ProglogError } from "#base";
import type { Configuration, ConfigurationMember } from "#base";
import * as raftLimits from "../raft/limits.ts";

/** A proposed cluster: its id and initial members. */
export interface Proposal {
  /** 128 random bits as 32 hexadecimal digits; also identifies the proposal. */
  readonly clusterId: string;
  readonly proposer: ConfigurationMember;
  /** Sorted by name; includes the proposer. */
  readonly members: readonly ConfigurationMember[];
}

/**
 * A server's durable state while a cluster is being formed. In `proposed`, the server has sent its own proposal, and
 * has not committed or aborted it yet. In `granted`, the server has accepted another server's proposal, and waits to
 * learn whether that proposal was committed.
 */
export type BootstrapState =
  | { readonly kind: "idle" }
  | { readonly kind: "proposed" | "granted" | "committed"; readonly proposal: Proposal };

export const IDLE: BootstrapState = { kind: "idle" };

export type Outcome = "committed" | "aborted" | "open";

/** The self-reported state of a server that is waiting to form or join a cluster. */
export interface Waiting {
  readonly member: ConfigurationMember;
  /** The number of servers that it expects; 0 if it waits to be added to a cluster. */
  readonly expect: number;
  /** The server belongs to a cluster or has a log. */
  readonly hasState: boolean;
}

/** The next step: create a cluster, let another server create it, or wait for the given reason. */
export type BootstrapPlan =
  | { readonly kind: "propose" | "follow"; readonly members: readonly ConfigurationMember[] }
  | { readonly kind: "wait"; readonly reason: string };

/**
 * Decides whether the visible servers, including this one, form a cluster. The servers with the
 * lowest names are its members. If any visible server has state, a cluster exists already, and this
 * server waits to be added.
 */
export function planBootstrap(own: Waiting, others: readonly Waiting[]): BootstrapPlan {
  const there = others.find(({ hasState }) => hasState);
  if (there !== undefined) {
    return wait(
      `${there.member.name} already belongs to a cluster; this server is waiting to be added to that cluster`,
    );
  }
  const { expect } = own;
  const other = others.find((each) => each.expect !== 0 && each.expect !== expect);
  if (other !== undefined) {
    return wait(
      `${other.member.name} expects ${other.expect} servers, but this server expects ${expect}`,
    );
  }
  const all = [own, ...others.filter((each) => each.expect === expect)].map(({ member }) => member);
  const names = new Set(all.map(({ name }) => name));
  if (names.size < all.length) return wait("two servers have the same name");
  if (all.length < expect) return wait(`${all.length} of ${expect} expected servers are present`);
  const members = all.toSorted((a, b) => (a.name < b.name ? -1 : 1)).slice(0, expect);
  const isFirst = members[0]?.replicaId === own.member.replicaId;
  return { kind: isFirst ? "propose" : "follow", members };
}

function wait(reason: string): BootstrapPlan {
  return { kind: "wait", reason };
}

/**
 * Builds a new cluster's Raft configuration, in which every proposed member is a voter. All servers derive the same
 * configuration from the proposal.
 */
export function initialConfiguration({ members }: Proposal): Configuration {
  const voters = members.map(({ replicaId, name }) => ({ replicaId, name }));
  return { voters, votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
}

/**
 * Decides whether this server accepts (grants) a proposal to form a cluster. The returned state must be durable before
 * the response is sent. After granting a proposal, the server rejects all others, unless it learns that the granted one
 * was aborted.
 */
export function grant(
  state: BootstrapState,
  proposal: Proposal,
  own: { readonly replicaId: number; readonly hasState: boolean },
): { readonly granted: boolean; readonly state: BootstrapState } {
  const isMeant = proposal.members.some(({ replicaId }) => replicaId === own.replicaId);
  // Grant the same proposal again, because the proposer retries its request if the response was lost.
  const isSame = state.kind === "granted" && state.proposal.clusterId === proposal.clusterId;
  if (isSame) return { granted: true, state };
  if (!isMeant || own.hasState || state.kind !== "idle") return { granted: false, state };
  return { granted: true, state: { kind: "granted", proposal } };
}

/** The state of a server that granted a proposal, after it learned the outcome. */
export function decide(state: BootstrapState, clusterId: string, outcome: Outcome): BootstrapState {
  if (state.kind !== "granted" || state.proposal.clusterId !== clusterId) return state;
  if (outcome === "open") return state;
  return outcome === "aborted" ? IDLE : { kind: "committed", proposal: state.proposal };
}

/** The outcome that the proposer reports when asked. A proposal that it does not know counts as aborted. */
export function outcomeOf(state: BootstrapState, clusterId: string): Outcome {
  if (state.kind === "idle" || state.proposal.clusterId !== clusterId) return "aborted";
  if (state.kind === "committed") return "committed";
  return state.kind === "proposed" ? "open" : "aborted";
}

/** Encodes a bootstrap state or proposal as JSON, for the `bootstrap.json` file or for a bootstrap message. */
export function encodeBootstrap(value: BootstrapState | Proposal): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

/** Throws `UNSUPPORTED_FORMAT` if the bytes are invalid. */
export function decodeBootstrapState(bytes: Uint8Array): BootstrapState {
  const { kind, proposal } = objectOf(bytes);
  if (kind === "idle") return IDLE;
  if (kind !== "proposed" && kind !== "granted" && kind !== "committed") throw malformed();
  return { kind, proposal: proposalOf(proposal) };
}

/** Throws `UNSUPPORTED_FORMAT` if the bytes are invalid. */
export function decodeProposal(bytes: Uint8Array): Proposal {
  return proposalOf(objectOf(bytes));
}

function proposalOf(value: unknown): Proposal {
  const { clusterId, proposer, members } = (value ?? {}) as Partial<Record<string, unknown>>;
  if (typeof clusterId !== "string" || !/^[0-9a-f]{32}$/.test(clusterId)) throw malformed();
  if (!Array.isArray(members) || members.length > raftLimits.raftMembersMax) throw malformed();
  return { clusterId, proposer: memberOf(proposer), members: members.map(memberOf) };
}

function memberOf(value: unknown): ConfigurationMember {
  const { replicaId, name } = (value ?? {}) as Partial<Record<string, unknown>>;
  const isId = typeof replicaId === "number" && Number.isSafeInteger(replicaId) && replicaId > 0;
  if (!isId || typeof name !== "string" || name === "") throw malformed();
  return { replicaId, name };
}

function objectOf(bytes: Uint8Array): Partial<Record<string, unknown>> {
  try {
    const value: unknown = parseBoundedJson(
      new TextDecoder("utf-8", { fatal: true }).decode(bytes),
    );
    if (typeof value === "object" && value !== null) return value;
  } catch {
    // Invalid UTF-8 or JSON gets the same error as a value that is not an object.
  }
  throw malformed();
}

function malformed(): ProglogError {
  return new ProglogError(
    "UNSUPPORTED_FORMAT",
    "a bootstrap proposal cannot be decoded; it may come from a newer version",
  );
}
