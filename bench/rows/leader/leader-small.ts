import { NO_REGRESSION, RELEASE } from "../../support/release.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row } from "../../support/row.ts";
import { OurCluster } from "./clusters.ts";
import { measure, measureKafka, methodOf, ratioOf, smallShape } from "./costs.ts";
import { totalAgainstKafka, withBench } from "./costs.ts";
import type { Bench } from "./costs.ts";

const SHAPES = [0, 5].map(smallShape);

/** Unbatched requests, whose cost hardly depends on their bytes. */
async function compare(bench: Bench): Promise<RowResult[]> {
  const { context, security } = bench;
  const kafka = await measureKafka(bench, SHAPES);
  await using present = await OurCluster.start(context.directory, security);
  await using release = await OurCluster.start(context.directory, security, { isRelease: true });
  const results: RowResult[] = [];
  for (const [at, shape] of SHAPES.entries()) {
    const [ours, released] = await measure(bench, [
      { cluster: present, shape },
      { cluster: release, shape },
    ]);
    const row = `${shape.name}, leader's main thread, against ${RELEASE}`;
    const named = { row, unit: shape.unit, note: methodOf(context, shape) };
    results.push(
      ratedAgainst(named, ratioOf("leader", ours, released), NO_REGRESSION),
      totalAgainstKafka(shape, ours, kafka[at] ?? []),
    );
  }
  return results;
}

export const row: Row = { run: (context) => withBench(context, "one record per request", compare) };
