import { NO_REGRESSION, RELEASE } from "../../support/release.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row } from "../../support/row.ts";
import { OurCluster } from "./clusters.ts";
import { bulkShape, measure, medianOf, methodOf, ratioOf, withBench } from "./costs.ts";
import type { Bench } from "./costs.ts";

const SHAPE = bulkShape(10);
const NAME = `${SHAPE.name} spread`;
/** The leader still sends the responses that redirect consumers. */
const LEADER_SHARE_MAX = 0.01;

/** Ten groups that `kafka-spread-reads` sends to the followers. */
async function compare(bench: Bench): Promise<RowResult[]> {
  const { context, security } = bench;
  const settingsAt = (): { kafkaSpreadReads: boolean } => ({ kafkaSpreadReads: true });
  await using present = await OurCluster.start(context.directory, security, { settingsAt });
  await using release = await OurCluster.start(context.directory, security, {
    isRelease: true,
    settingsAt,
  });
  await present.untilFollowersServe();
  await release.untilFollowersServe();
  const [spread, released, alone] = await measure(bench, [
    { cluster: present, shape: SHAPE },
    { cluster: release, shape: SHAPE },
    { cluster: present, shape: { ...SHAPE, load: { ...SHAPE.load, groups: 0 } } },
  ]);
  checkFollowersServed(await release.fetchedBytes());
  const served = checkFollowersServed(await present.fetchedBytes());
  const { unit } = SHAPE;
  const note = `${methodOf(context, SHAPE)}; ${served}; all threads of all servers: ${medianOf("total", spread).toPrecision(3)} ${unit}`;
  return [
    ratedAgainst(
      { row: `${NAME}, leader's main thread, against no groups`, unit, note },
      ratioOf("leader", spread, alone),
      { is: "<=", bound: 1.25 },
    ),
    ratedAgainst(
      { row: `${NAME}, busiest main thread, against ${RELEASE}`, unit },
      ratioOf("busiest", spread, released),
      NO_REGRESSION,
    ),
  ];
}

/** Throws if the leader served the consumers. Returns the shares of the servers, for the note. */
function checkFollowersServed(fetchedBytes: readonly number[]): string {
  const total = fetchedBytes.reduce((sum, bytes) => sum + bytes, 0);
  const shares = fetchedBytes.map((bytes) => bytes / total);
  const text = `the leader and the followers sent ${shares.map((share) => (100 * share).toFixed(1)).join(", ")} % of the fetched bytes`;
  if ((shares[0] ?? NaN) <= LEADER_SHARE_MAX) return text;
  throw new Error(`the consumers were not spread: ${text}`);
}

export const row: Row = { run: (context) => withBench(context, NAME, compare) };
