import { parseBoundedJson } from "./element-budget.ts";
import { unsupportedFormat } from "./errors.ts";

/** A replica in the log's configuration: a unique id and a stable name. */
export interface ConfigurationMember {
  /** 53 random bits, created with the data directory. */
  readonly replicaId: number;
  /** `--node-name`: a DNS label. */
  readonly name: string;
}

/**
 * The members of a Raft cluster. During a change, `votersOutgoing` contains the old voters (joint
 * consensus, Ongaro's thesis 4.3); otherwise it is empty.
 */
export interface Configuration {
  readonly voters: readonly ConfigurationMember[];
  readonly votersOutgoing: readonly ConfigurationMember[];
  readonly learners: readonly ConfigurationMember[];
  /** Old voters that become learners when the change ends. */
  readonly learnersNext: readonly ConfigurationMember[];
  /** Whether the leader leaves joint consensus automatically, as with etcd's `AutoLeave`. */
  readonly autoLeave: boolean;
}

/** A configuration with one voter, as on a single server. */
export function soleVoter(member: ConfigurationMember): Configuration {
  return { ...NO_MEMBERS, voters: [member] };
}

/** Whether the replica is the only voter, and can therefore commit on its own. */
export function isSoleVoter(configuration: Configuration, replicaId: number): boolean {
  const { voters, votersOutgoing } = configuration;
  return voters.length === 1 && votersOutgoing.length === 0 && voters[0]?.replicaId === replicaId;
}

/**
 * The configuration of a replica that waits to be added to a cluster, or that has lost all data.
 */
export const NO_MEMBERS: Configuration = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

/** All members in any role, without duplicates. */
export function membersOf(configuration: Configuration): ConfigurationMember[] {
  const { voters, votersOutgoing, learners, learnersNext } = configuration;
  const all = [...voters, ...votersOutgoing, ...learners, ...learnersNext];
  return [...new Map(all.map((member) => [member.replicaId, member])).values()];
}

/**
 * Encodes a configuration as UTF-8 JSON, which is readable in a hex dump. Configurations change rarely, so a more
 * compact format is not needed.
 */
export function encodeConfiguration(configuration: Configuration): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(configuration));
}

const GROUPS = ["voters", "votersOutgoing", "learners", "learnersNext"] as const;

/** Throws `UNSUPPORTED_FORMAT` if the bytes are invalid. */
export function decodeConfiguration(bytes: Uint8Array): Configuration {
  let value: unknown;
  try {
    value = parseBoundedJson(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch (cause) {
    throw unsupportedFormat("the cluster membership configuration is not valid JSON", cause);
  }
  const record = value as Record<string, unknown> | null;
  const valid =
    typeof record === "object" &&
    record !== null &&
    typeof record["autoLeave"] === "boolean" &&
    GROUPS.every((group) => isMemberList(record[group]));
  if (!valid) throw unsupportedFormat("the cluster membership configuration is invalid");
  // The JSON of a configuration log entry has additional properties. Keep only those that belong to `Configuration`.
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = value as Configuration;
  return { voters, votersOutgoing, learners, learnersNext, autoLeave };
}

function isMemberList(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.every((member: unknown) => {
      const { replicaId, name } = (member ?? {}) as Record<string, unknown>;
      return Number.isSafeInteger(replicaId) && typeof name === "string" && name !== "";
    })
  );
}
