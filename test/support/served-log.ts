import assert from "node:assert/strict";
import { DEFAULT_TARGET } from "../../src/base/index.ts";
import type {
  AppendResponse,
  AppendOptions,
  AppendOutcome,
  Clock,
  RecordInput,
} from "../../src/base/index.ts";
import { ClusterLog } from "../../src/cluster/replica/index.ts";
import { fixtureOptions, startFixture } from "../../src/cluster/replica/testing/harness.ts";
import type { Fixture } from "../../src/cluster/replica/testing/harness.ts";
import type { PartitionReader } from "../../src/server/service/index.ts";
import { inflateInChunks } from "../../src/storage/compression/index.ts";

export interface ServedLogOptions {
  /** True: fsyncs wait for `commit()`, so appends stay unanswered until then. */
  readonly holdsCommits?: boolean;
  /** False: the log keeps no batches in memory, so `readCached` returns nothing. */
  readonly cached?: boolean;
  readonly now?: () => number;
}

/**
 * The topics that the services get from an agent: a sole voter with its log, here on the simulated disk.
 * Its timers never run, so it needs no closing.
 */
export class ServedLog extends ClusterLog {
  readonly fixture: Fixture;
  /** The one of `default` that the services get too, so a test can replace its methods. */
  readonly reader: PartitionReader = this.partition(DEFAULT_TARGET) ?? assert.fail();
  /** The address of the leader, which clients follow. `LogServer` sets its own. */
  rpcAddress = "127.0.0.1:1";
  /** Called with the number of records before each `append` and `appendEach`. */
  onAppend: ((count: number) => void) | undefined;
  /** The number of read barriers. */
  barriers = 0;

  private constructor(fixture: Fixture) {
    const gate = { enter: () => undefined, leave: () => undefined };
    super(fixture.replica, { gate, ask: () => assert.fail("this server is the leader") });
    this.fixture = fixture;
  }

  static async start(options: ServedLogOptions = {}): Promise<ServedLog> {
    const { holdsCommits = false, cached = true, now = Date.now } = options;
    const clock: Clock = { now, monotonic: () => 0, after: () => () => undefined };
    let served: ServedLog | undefined = undefined;
    const describe = (): ReturnType<typeof fixtureOptions.describe> => ({
      ...fixtureOptions.describe(),
      clusterId: "memory",
      id: "memory",
      rpcAddress: served?.rpcAddress ?? "",
    });
    const logOptions = cached ? {} : { tailCacheBytesMax: 0 };
    const fixture = await startFixture(logOptions, { clock, describe, inflate: inflateInChunks });
    if (holdsCommits) fixture.disk.holds = "sync";
    served = new ServedLog(fixture);
    return served;
  }

  get highWatermark(): number {
    return this.reader.highWatermark;
  }

  /** Another partition with the records of `default`, and with these members replaced. */
  readerWith(replaced: Partial<PartitionReader>): PartitionReader {
    return new Proxy(this.reader, {
      get: (reader, name: keyof PartitionReader): unknown => {
        const member = name in replaced ? replaced[name] : reader[name];
        return typeof member === "function" ? member.bind(reader) : member;
      },
    });
  }

  /** Ends `holdsCommits`. Resolves when the appends that the log has received are committed. */
  async commit(): Promise<void> {
    this.fixture.disk.resume();
    // Appends are decided in their order, so this one is committed after the others. It adds no record.
    await this.createProducer("");
  }

  /** Deletes the records of `default` below an offset. */
  deleteBefore(offset: number): Promise<void> {
    return this.fixture.replica.retention.removeBefore(DEFAULT_TARGET, offset);
  }

  /** Runs `work` within each later search by time, after the search has its result. */
  duringSearch(work: () => Promise<unknown>): void {
    const search = this.reader.offsetAtTime.bind(this.reader);
    this.reader.offsetAtTime = async (timestampMs, signal) => {
      const offset = await search(timestampMs, signal);
      await work();
      return offset;
    };
  }

  override append(record: RecordInput, options?: AppendOptions): Promise<AppendResponse> {
    this.onAppend?.(1);
    return super.append(record, options);
  }

  override appendEach(
    ...[records, options]: Parameters<ClusterLog["appendEach"]>
  ): Promise<readonly AppendOutcome[]> {
    this.onAppend?.(records.length);
    return super.appendEach(records, options);
  }

  override readBarrier(signal?: AbortSignal): Promise<void> {
    this.barriers += 1;
    return super.readBarrier(signal);
  }
}
