import { told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row } from "../../support/row.ts";
import { OurCluster } from "./clusters.ts";
import { bulkShape, measure, measureKafka, medianOf, methodOf } from "./costs.ts";
import { totalAgainstKafka, withBench } from "./costs.ts";
import type { Bench } from "./costs.ts";

const SHAPES = [0, 3, 10].map(bulkShape);

/** Large batches, with all consumers on the leader. */
async function compare(bench: Bench): Promise<RowResult[]> {
  const kafka = await measureKafka(bench, SHAPES);
  await using cluster = await OurCluster.start(bench.context.directory, bench.security);
  const results: RowResult[] = [];
  for (const [at, shape] of SHAPES.entries()) {
    const [ours] = await measure(bench, [{ cluster, shape }]);
    const note = methodOf(bench.context, shape);
    const named = { row: `${shape.name}, leader's main thread`, unit: shape.unit, note };
    results.push(
      told(named, medianOf("leader", ours)),
      totalAgainstKafka(shape, ours, kafka[at] ?? []),
    );
  }
  return results;
}

export const row: Row = { run: (context) => withBench(context, "large batches", compare) };
