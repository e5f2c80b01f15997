/** The single path by which shared limits report rejections and evictions to the operator. */
import { ProglogError } from "../errors.ts";
import type { ProglogErrorOptions } from "../errors.ts";
import { labelsBy } from "../observer.ts";
import type { Fields, Observer } from "../observer.ts";
import { principalOf } from "./sender.ts";
import type { Sharer } from "./sender.ts";

const DELETE_GROUPS = "Delete unused consumer groups with proglog group delete.";
const REPAIR = "Fix the failing handlers: proglog group list shows their stuck keys.";

/**
 * Maps each limit's name to advice for the operator. The names are also the values of the `limit` metric label, and are
 * documented in `docs/reference/metrics.md`.
 */
const REMEDIES = {
  connections:
    "Make the client reuse or close its connections, or raise the server's memory limit and open file limit.",
  calls: "Reduce the client's concurrent calls, or give the server more memory.",
  call_memory: "Make the client read its responses faster, or give the server more memory.",
  read_memory: "Make clients read their responses faster, or give the server more memory.",
  password_checks: "Fix clients that log in repeatedly, or switch them to SCRAM.",
  token_checks: "Fix clients that send invalid tokens, or that get a new token for each request.",
  pending_appends: "Reduce the client's append rate, or use faster disks.",
  compressed_appends: "Reduce the number of compressed batches that the client has in flight.",
  schema_checks: "Make the client send fewer, larger batches, or simplify its schemas.",
  forwarded_commands: "Reduce the client's concurrent commands, or send them to the leader.",
  forwarded_streams: "Make the client reuse its connections, or send its appends to the leader.",
  peer_calls: "Find out why the peer is responding slowly: check its disk and its load.",
  waiting_reads: "Make the client follow fewer partitions, or spread its readers over the servers.",
  searches: "Reduce the client's concurrent searches.",
  backups: "Run fewer backups at once.",
  schemas: "Soft-delete unused schemas, then delete them permanently.",
  schema_changes: "Reduce the client's concurrent schema registrations.",
  partitions: "Delete unused topics.",
  erasures: "Run fewer concurrent erasures per topic.",
  erased_ranges:
    "Erase fewer, larger ranges. The server tracks each range until retention has deleted all older records, including those in tiered storage.",
  producers: "Make the client reuse its producers, or give them names.",
  producer_batches: "Use fewer idempotent producers, or have each write to fewer partitions.",
  transient_batches:
    "Reuse Node clients, or have each write to fewer partitions: beyond this limit, produce() is not idempotent.",
  transactional_ids:
    "Make the application reuse its transactional ids. Evicted ids are logged in the limit.reached event.",
  open_transactions:
    "Commit or abort transactions sooner: proglog transaction list shows the oldest.",
  group_offsets: DELETE_GROUPS as string,
  group_members: "Stop consumers that are not needed, or delete groups with proglog group delete.",
  group_size: "Split the group, or reduce its member count, topic count or metadata size.",
  consumer_groups: DELETE_GROUPS as string,
  consumer_partitions: DELETE_GROUPS as string,
  consumer_polls: "Stop workers that are not needed.",
  consumer_calls: "Use fewer workers with a higher concurrency.",
  job_waits: "Wait for fewer jobs at a time.",
  job_ids:
    "Run or repair the consumers of the topic with the most unfinished job ids and retries, or give the servers more memory. The leader logs that topic in the table.nearly-full event.",
  dedupe_ids:
    "Shorten dedupeMs for the topic with the most deduplication ids. The leader logs that topic in the table.nearly-full event.",
  backlog_bytes:
    "Run or repair the consumers of the topic's slowest group, or raise backlog.bytes.max. proglog group list shows each group's lag.",
  kept_bytes:
    "Run or repair the consumers of the groups that the kept-records warning names, or enlarge the disk.",
  delayed_topics: "Delete unused topics.",
} as const;

export type SharedLimit = keyof typeof REMEDIES;
/** `consumer_lanes` is not a `SharedLimit`: when that table is full, keys wait and nothing is rejected. */
export type SharedTable = SharedLimit | "consumer_lanes";

export function remedyFor(limit: SharedTable): string {
  return limit === "consumer_lanes" ? REPAIR : REMEDIES[limit];
}

export const LIMIT_REACHED = "limit.reached";

const BY_LIMIT = labelsBy("limit");

/** Creates the counters with the value 0, so that an alert detects the first increase. */
export function expectLimits(observer: Observer): void {
  for (const limit of Object.keys(REMEDIES)) {
    observer.count("limit_reached_total", 0, BY_LIMIT(limit));
  }
}

/**
 * Counts and logs that a client has hit a limit. `dropped` names what was evicted; omit it if a request was rejected.
 * Call this for every occurrence: the server's observer rate-limits the log event, and keeps it for the status report.
 */
export function reportLimit(
  observer: Observer,
  limit: SharedLimit,
  sharer: Sharer | undefined,
  dropped?: string,
): void {
  observer.count("limit_reached_total", 1, BY_LIMIT(limit));
  const fields: Fields = { limit, subject: principalOf(sharer ?? "") || "anonymous", dropped };
  observer.log("warn", LIMIT_REACHED, fields);
}

/**
 * Creates the error for a request that exceeds a limit, with the limit's name in `details.limit`. Pass the error to
 * `reported` so that it is counted and logged.
 */
export function limitError(
  limit: SharedLimit,
  message: string,
  { details, notAppended = false }: ProglogErrorOptions = {},
): ProglogError {
  return new ProglogError("RESOURCE_EXHAUSTED", message, {
    details: Object.assign({ limit }, details),
    notAppended,
  });
}

/**
 * Counts and logs an error from `limitError`, and returns any error unchanged. Call it once per error, on the server
 * that enforced the limit.
 *
 * Some errors keep a general name in `details.limit`, because clients depend on it, and name the specific limit in
 * `details.sublimit`. The specific limit is then reported.
 */
export function reported<Caught>(
  observer: Observer,
  error: Caught,
  sharer: Sharer | undefined,
): Caught {
  if (!(error instanceof ProglogError)) return error;
  const limit = error.details["sublimit"] ?? error.details["limit"];
  if (limit !== undefined) reportLimit(observer, limit as SharedLimit, sharer);
  return error;
}
