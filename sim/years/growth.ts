/** Y3: what a cluster costs before and after its expired traffic doubles. */
import { scrubSideStartMs } from "../../src/storage/log/limits.ts";
import type { Server } from "../compaction/server.ts";
import { DIRECTORY } from "../replica/machine.ts";
import { ARCHIVE_RETENTION_MS, BUSY, type YearsSite } from "./site.ts";

/** Two such batches fill a segment. */
const BATCH_BYTES = 1_000;
const BURST_BATCHES = 12;
/** A short storm leaves less expired traffic, whose traces would fit into the slack. */
const EXPIRED_BATCHES_MIN = 48;
/** The archive's retention, and a round of its maintenance. */
const REST_MS = ARCHIVE_RETENTION_MS + 1_000;
/** Until the scrub has checked the indexes of all segments after a start. */
const SCRUB_MS = 2 * scrubSideStartMs;

/**
 * What may be added, however much has expired: the newest segments and packs are cut differently, and so are the
 * terms. Without merges, `EXPIRED_BATCHES_MIN` batches leave more than a hundred files.
 */
const SLACK = { files: 15, bytes: 12_000, packs: 4, packBytes: 12_000, joinBytes: 16_000 } as const;
type Costs = Partial<Record<keyof typeof SLACK, number>>;

export async function checkGrowth(site: YearsSite): Promise<void> {
  const expired = (): number => site.stage.ledger.named(BUSY).records.length;
  await addExpired(site, EXPIRED_BATCHES_MIN - expired());
  await rest(site);
  // Power cuts lose index files. If the scrub rebuilt them only later, that would look like growth.
  await site.play.run(SCRUB_MS, () => site.members.every(hasIndexes));
  const before = {
    ...storedCosts(site),
    joinBytes: (await join(site)) + leaderAdvantageBytes(site),
  };

  // One server misses the traffic, its merges, and erasures from their beginning to their end.
  const { machine } = site.follower;
  site.stage.cluster.crash(machine, "power");
  await addExpired(site, expired());
  await site.eraseAndForget();
  await rest(site);
  site.stage.cluster.restart(machine);
  await site.untilAgreed();
  await site.until("Y3", async () => {
    await site.reclaimAll();
    return excessOf(storedCosts(site), before);
  });
  const excess = excessOf({ joinBytes: await join(site) }, before);
  if (site.isSound && excess !== undefined) site.stage.report("Y3", excess);
}

async function addExpired(site: YearsSite, batches: number): Promise<void> {
  for (let left = batches; left > 0; left -= BURST_BATCHES) {
    await site.append(BUSY, Math.min(left, BURST_BATCHES), BATCH_BYTES);
  }
  await site.repeat("the busy topic expires", () => site.expire());
  // The last closed segment is not merged, and a pack needs the removal in a later one.
  for (let i = 0; i < 3; i++) await site.append(BUSY, 1, 2 * BATCH_BYTES);
  await site.repeat("the busy topic expires", () => site.expire());
}

async function rest(site: YearsSite): Promise<void> {
  if (site.storage !== "disks") await site.play.run(REST_MS);
  await site.reclaimAll();
}

function hasIndexes({ machine }: Server): boolean {
  const { medium } = machine.disk;
  const names = medium.names(DIRECTORY).toSorted();
  const closed = names.filter((name) => name.endsWith(".log")).slice(0, -1);
  return closed
    .map((name) => name.replace(/log$/, "parts"))
    .every((name) => names.includes(name) && medium.bytes(`${DIRECTORY}/${name}`).length > 0);
}

/** Of the member that has most. Live records can move between the disks and the archive, so cold ones count too. */
function storedCosts({ members, objects }: YearsSite): Costs {
  const most = (cost: (server: Server) => number): number => Math.max(...members.map(cost));
  const packs = [...objects].filter(([key]) => key.startsWith("packs/"));
  return {
    files: most(({ machine }) => machine.disk.medium.names(DIRECTORY).length),
    bytes: most(({ machine }) => {
      const { medium } = machine.disk;
      const others = medium.names(DIRECTORY).filter((name) => !name.endsWith(".log"));
      const sizes = others.map((name) => medium.bytes(`${DIRECTORY}/${name}`).length);
      return sizes.reduce((sum, bytes) => sum + bytes, machine.log?.entries.sizeBytes ?? 0);
    }),
    packs: packs.length,
    packBytes: packs.reduce((sum, [, bytes]) => sum + bytes.length, 0),
  };
}

/** Each server cuts its segments differently, and the next join may come from the one that has most to send. */
function leaderAdvantageBytes({ members, stage }: YearsSite): number {
  const sentBytes = ({ machine }: Server): number => {
    const { medium } = machine.disk;
    const sent = medium.names(DIRECTORY).filter((name) => /\.(?:log|side)$/.test(name));
    return sent.reduce((sum, name) => sum + medium.bytes(`${DIRECTORY}/${name}`).length, 0);
  };
  const { leader } = stage;
  return leader === undefined ? 0 : Math.max(...members.map(sentBytes)) - sentBytes(leader);
}

function excessOf(now: Costs, before: Costs): string | undefined {
  const names = Object.keys(SLACK) as (keyof Costs)[];
  const grown = names.filter((name) => (now[name] ?? 0) > (before[name] ?? 0) + SLACK[name]);
  const changes = grown.map((name) => `${name} from ${before[name]} to ${now[name]}`);
  return grown.length === 0 ? undefined : `twice the expired traffic raises ${changes.join(", ")}`;
}

/** Replaces a follower. Resolves with the bytes that it gets from the other servers and from packs. */
async function join(site: YearsSite): Promise<number> {
  if (!site.isSound) return 0;
  const { cluster } = site.stage;
  // A leader sends what it has in memory. That is bounded, but more than all entries of a run.
  for (const each of cluster.members()) {
    cluster.crash(each, "kill");
    cluster.restart(each);
  }
  await site.untilAgreed();
  const { machine } = site.follower;
  let bytes = 0;
  cluster.replace(machine);
  cluster.isLost = ({ to }, message) => {
    if (to === machine.replicaId) bytes += binaryBytesIn(message);
    return false;
  };
  await site.untilAgreed();
  cluster.isLost = undefined;
  for (const [key, downloaded] of site.tiers[machine.number - 1]?.store?.downloadedBytes ?? []) {
    if (key.startsWith("packs/")) bytes += downloaded;
  }
  return bytes;
}

/** Payloads and states. Heartbeats have none, so the duration of a join does not count. */
function binaryBytesIn(value: unknown): number {
  if (value instanceof Uint8Array) return value.length;
  if (typeof value !== "object" || value === null) return 0;
  return Object.values(value).reduce((sum: number, each) => sum + binaryBytesIn(each), 0);
}
